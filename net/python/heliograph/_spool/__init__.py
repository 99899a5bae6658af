"""Keeps a stream's frames on the local disk until the cluster has accepted them."""
