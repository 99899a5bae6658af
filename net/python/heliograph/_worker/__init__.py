"""Leases the images of a pool, calls the user's function, and commits what it returns."""
