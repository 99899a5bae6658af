"""Sends images once and in order: singly, or many at a time."""
