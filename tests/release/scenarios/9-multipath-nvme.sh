# shellcheck shell=bash
# A drive comes back as NVMe with two controllers. Its own device has no queue, and the node finds those of both paths.
check_queues() {
    local log device name
    # The subsystem has the number of whichever controller is ready first.
    device=$(basename "$(realpath /dev/disk/by-label/b)")
    [ ! -e "/sys/block/$device/mq" ] || fail "the kernel does not use native multipath"
    log=$(journalctl --boot --unit heliograph --output cat)
    for path in 0 1; do
        name=${device%n1}c${path}n1
        grep -q "drive=/mnt/b.* device=$name requests=$(<"/sys/block/$name/queue/nr_requests")" <<<"$log" ||
            fail "the node has not found the queue of path $path: $log"
    done
    [[ $log != *'are not limited'* ]] || fail "a drive has no limit: $log"
}

cut_power
boot '' data multipath:b c
inside within $((2 * TIMEOUT)) runs heliograph
inside check_queues
inside send_images
inside check_images
cut_power
boot '' data b c
inside within $((2 * TIMEOUT)) runs heliograph
