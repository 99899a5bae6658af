# shellcheck shell=bash disable=SC2154 # emulator.sh and parts.sh set the other variables.
# An emulated server with Debian 12, systemd and the package. Its disks can be attached and unplugged while it runs.
# shellcheck source=tests/release/emulator.sh
. "$TOP/tests/release/emulator.sh"
needs chroot mkfs.xfs qemu-system-x86_64

# Runs as a service of the server. Commands and answers end with a zero byte, and an answer begins with the exit code.
serve_commands() {
    local command code
    exec <>/dev/virtio-ports/commands >&0
    while IFS= read -r -d '' command; do
        printf '%s' "$command" >/run/command
        bash -euo pipefail /run/command </dev/null >/run/answer 2>&1
        code=$?
        printf '%s %s\0' "$code" "$(tail -c 30000 /run/answer)"
    done
}

make_server() { # make_server KERNEL
    local units=system/etc/systemd/system
    begin_initramfs "$1" virtio_pci virtio_blk virtio_console virtio_rng virtio_scsi sd_mod nvme dm_mod \
        crc32c ext4 xfs 9pnet_virtio 9p autofs4 binfmt_misc tcp_diag
    end_initramfs <<'END'
mkdir /system
mount -t ext4 /dev/vda /system
umount /proc /sys
mount -o move /dev /system/dev
exec switch_root /system /sbin/init
END
    cp -a "$DOWNLOADS/system" system
    cp "$RELEASE/heliograph_$VERSION-1_amd64.deb" system/package.deb
    chroot system dpkg --install /package.deb >/dev/null
    rm system/package.deb
    echo '127.0.0.1 localhost' >system/etc/hosts
    # Instead of 90 s. Some scenarios wait until systemd has given up on a disk.
    echo DefaultDeviceTimeoutSec=10 >>system/etc/systemd/system.conf
    { declare -f serve_commands && echo serve_commands; } >system/serve-commands
    printf '%s\n' '[Unit]' After=dbus.service '[Service]' User=root WorkingDirectory=/root 'ExecStart=bash /serve-commands' \
        Restart=always RestartSec=1 >"$units/commands.service"
    ln -s ../commands.service "$units/multi-user.target.wants"
    ln -s /dev/null "$units/getty.target"
    rm -r "$units/timers.target.wants"
    mkfs.ext4 -q -d system system.disk 4G >/dev/null
    rm -r system
    mkdir shared
}

make_disk() { # make_disk LABEL ext4|xfs
    truncate --size 2G "$1.disk"
    case $2 in
        ext4) mkfs.ext4 -q -L "$1" -E lazy_itable_init=0 "$1.disk" ;;
        xfs) mkfs.xfs -q -L "$1" "$1.disk" ;;
    esac
}

# The other disks can be attached later. The server's clock counts instructions while it computes, so a busy host does
# not make it miss a deadline.
boot() { # boot KERNEL-ARGUMENTS [LABEL|nvme:LABEL|multipath:LABEL]...
    local disk path devices=()
    for disk in *.disk; do
        devices+=(-blockdev "driver=file,node-name=${disk%.disk},filename=$disk,cache.no-flush=on")
    done
    devices+=(-device "virtio-blk-pci,drive=system" -device virtio-scsi-pci)
    for disk in "${@:2}"; do
        case $disk in
            nvme:*) devices+=(-device "nvme,drive=${disk#*:},serial=${disk#*:}") ;;
            multipath:*)
                disk=${disk#*:}
                devices+=(-device "nvme-subsys,id=subsystem-$disk,nqn=$disk")
                for path in 1 2; do devices+=(-device "nvme,id=path-$path-$disk,subsys=subsystem-$disk,serial=$disk"); done
                devices+=(-device "nvme-ns,drive=$disk,bus=path-1-$disk,shared=on")
                ;;
            *) devices+=(-device "scsi-hd,drive=$disk,id=disk-$disk") ;;
        esac
    done
    rm -f {commands,monitor}.{in,out}
    mkfifo {commands,monitor}.{in,out}
    exec 3<>commands.in 4<>commands.out 5<>monitor.in 6<>monitor.out
    power_on qemu-system-x86_64 console.log "console=ttyS0 mitigations=off tsc=reliable no_timer_check $1" \
        -nodefaults -cpu Westmere -m 2G -icount shift=0 -device virtio-rng-pci "${devices[@]}" -qmp pipe:monitor \
        -chardev pipe,id=commands,path=commands -device virtio-serial-pci -device virtserialport,chardev=commands,name=commands \
        -virtfs local,path=shared,mount_tag=shared,security_model=none
    tell_emulator qmp_capabilities '{}'
    inside true
}

# Reads up to this delimiter from a pipe of the emulator into `answer`.
await_answer() { # await_answer DESCRIPTOR DELIMITER
    local part end=$((SECONDS + 900))
    answer=
    until IFS= read -r -t 1 -u "$1" -d "$2" part; do
        answer+=$part
        kill -0 "$machine" 2>/dev/null || fail "the server has ended"
        [ "$SECONDS" -lt "$end" ] || fail "the server does not answer"
    done
    answer+=$part
}

tell_emulator() { # tell_emulator COMMAND JSON
    echo "{\"execute\": \"$1\", \"arguments\": $2}" >&5
    while await_answer 6 $'\n'; do
        case $answer in
            '{"return"'*) return ;;
            '{"error"'*) fail "$1 $2: $answer" ;;
        esac
    done
}

# Runs a program, or any function of this shell, as root on the server. Of the variables, only TIMEOUT gets there.
inside() { # inside COMMAND...
    printf 'TIMEOUT=%d\n%s\n%s\0' "$TIMEOUT" "$(declare -f)" "${*@Q}" >&3
    await_answer 4 ''
    [ "${answer%% *}" = 0 ] || fail "$*: ${answer#* }"
    [ -z "${answer#* }" ] || echo "${answer#* }"
}

attach() { tell_emulator device_add "{\"driver\": \"scsi-hd\", \"drive\": \"$1\", \"id\": \"disk-$1\"}"; } # attach LABEL

unplug() { # unplug LABEL
    tell_emulator device_del "{\"id\": \"disk-$1\"}"
    inside within "$TIMEOUT" test ! -e "/dev/disk/by-label/$1"
}
