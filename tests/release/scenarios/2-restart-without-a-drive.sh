# shellcheck shell=bash
# The dead filesystem of an unplugged drive is still mounted when the node restarts.
unplug c
inside systemctl restart --no-block heliograph
inside waits heliograph 'waiting for the disk of /mnt/c'
attach_and_await c heliograph
