# shellcheck shell=bash
# The power fails while images are sent. At the next boot, systemd gives up on two disks before they are attached.
send_in_background() {
    local before
    before=$(find sent -type f | wc -l)
    # shellcheck disable=SC2329 # `within` calls it.
    has_sent_some() { [ "$(find sent -type f | wc -l)" -ge $((before + 5)) ]; }
    while true; do send_image 300000; done &>/dev/null &
    within $((2 * TIMEOUT)) has_sent_some
}
# The sender has not heard whether the last one was accepted.
send_the_rest() { for file in sending/*; do [ ! -e "$file" ] || send_file "$file"; done; }

inside send_in_background
cut_power
boot '' c
inside waits heliograph 'waiting for the disk of /mnt/b'
attach data
attach_and_await b heliograph
inside send_the_rest
