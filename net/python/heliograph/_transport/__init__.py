"""Carries a request to a gateway of the client's cluster, and repeats it after a failure."""
