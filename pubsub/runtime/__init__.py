"""What the server needs from the operating system and the interpreter; nothing here knows NATS."""
