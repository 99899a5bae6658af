# shellcheck shell=bash
# `helio doctor` warns of a data directory on a network filesystem, and not of one on a disk.
ask_doctor() {
    mkdir /share
    mount -t 9p -o trans=virtio shared /share
    [[ $(helio doctor --data /share/node) == *'warning: /share/node: is on a network filesystem (9p)'* ]] || fail "no warning"
    umount /share
    says 'can run here' helio doctor
    [[ $(helio doctor) != *network* ]] || fail "a disk counts as a network filesystem"
}
inside ask_doctor
