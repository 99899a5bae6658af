# shellcheck shell=bash
# Boots a kernel from `debian-download` under qemu-system, without help from the processor. For parts, after parts.sh.
needs cpio depmod mkfs.ext4 modprobe xzcat

# Begins the folder `early`, which becomes the machine's first root: busybox, and these drivers with what they need.
begin_initramfs() { # begin_initramfs DOWNLOAD MODULE...
    local modules base module number
    kernel=$DOWNLOADS/$1
    mkdir -p early/{bin,dev,modules,proc,sys,tmp}
    cp "$(find "$kernel" -name busybox -path '*bin/*')" early/bin
    modules=$(dirname "$(find "$kernel" -name modules.order)")
    base=${modules%/lib/modules/*}
    [ -e "$modules/modules.dep" ] || depmod --basedir "$base" "${modules##*/}"
    modprobe --dirname "$base" --set-version "${modules##*/}" --show-depends --all "${@:2}" |
        awk '$1 == "insmod" && !seen[$2]++ { printf "%s %02d\n", $2, ++count }' | while read -r module number; do
        xzcat --force "$module" >"early/modules/$number-$(basename "${module%.ko*}")"
    done
}

# Packs it. Process 1 loads the drivers, with their parameters from the kernel's command line, and then runs this input.
end_initramfs() {
    cat >early/init <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module" $(tr ' ' '\n' </proc/cmdline | sed -n "s/^${module#*-}[.]//p"); done
END
    cat >>early/init
    chmod +x early/init
    (cd early && find . | cpio --quiet --create --format newc) >initramfs
}

power_on() { # power_on QEMU LOG KERNEL-ARGUMENTS QEMU-ARGUMENT...
    "$1" -display none -monitor none -no-reboot -serial "file:$2" -kernel "$(find "$kernel" -name 'vmlinuz*')" -initrd initramfs \
        -append "quiet panic=-1 $3" "${@:4}" &
    machine=$!
}

cut_power() {
    kill -KILL "$machine"
    wait "$machine" 2>/dev/null || true
}
