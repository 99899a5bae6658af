# shellcheck shell=bash
# Both drives come back as NVMe with polling queues. Their images are larger than one request to such a drive.
cut_power
boot nvme.poll_queues=1 data nvme:b nvme:c
inside within $((2 * TIMEOUT)) runs heliograph
for drive in nvme0n1 nvme1n1; do says 1 inside cat "/sys/block/$drive/queue/io_poll"; done
inside send_images
inside check_images
cut_power
boot '' data b c
inside within $((2 * TIMEOUT)) runs heliograph
