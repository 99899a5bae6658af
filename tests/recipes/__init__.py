"""Follows the recipes of the manual with the real programs: Samba, rclone, FTP, a webhook and Prometheus."""
