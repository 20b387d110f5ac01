"""What the server does for each plugin: it checks its objects, and lends it threads."""
