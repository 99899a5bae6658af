"""Replaces all machines of a cluster under load, and puts stray clusters behind its addresses and its DNS name."""
