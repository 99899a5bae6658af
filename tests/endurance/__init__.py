"""Loads that take many minutes or an hour. The program in HELIO should be optimised."""
