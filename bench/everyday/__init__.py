"""What applications do: many connections of the Go client, with one call under way on each."""
