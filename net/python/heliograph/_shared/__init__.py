"""What all other packages use: errors, the log, the runtime's interface, and an image's bytes and details."""
