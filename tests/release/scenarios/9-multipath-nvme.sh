# shellcheck shell=bash
# A drive comes back as NVMe with two controllers. Its own device has no queue, and the node finds those of both paths.
check_queues() {
    local log
    [ ! -e /sys/block/nvme0n1/mq ] || fail "the kernel does not use native multipath"
    log=$(journalctl --boot --unit heliograph --output cat)
    for path in 0 1; do
        grep -q "drive=/mnt/b.* device=nvme0c${path}n1 requests=$(<"/sys/block/nvme0c${path}n1/queue/nr_requests")" <<<"$log" ||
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
