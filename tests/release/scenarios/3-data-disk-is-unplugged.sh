# shellcheck shell=bash
# The node ends at its next write to the log, and comes back with the disk.
unplug data
inside systemd-run --quiet helio register writes-to-the-log --timeout 5
inside waits heliograph 'waiting for the disk of /var/lib/heliograph'
attach_and_await data heliograph
