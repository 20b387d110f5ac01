"""The option ``stamp_sender``: headers that name the publisher of a message."""
