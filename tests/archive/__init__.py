"""Tests the archive on a real MinIO or SeaweedFS, in a network namespace that has only loopback."""
