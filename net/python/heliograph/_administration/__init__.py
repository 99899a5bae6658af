"""Registers names, and finds, replays and erases images."""
