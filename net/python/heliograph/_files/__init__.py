"""Writes files so that they appear whole and on the disk, in the folder that the user has meant."""
