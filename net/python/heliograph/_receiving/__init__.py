"""Reads the images of an inbox, and acknowledges those that the program has got."""
