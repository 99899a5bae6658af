# shellcheck shell=bash
# Clients get the window scale of a plain listener at every port of a node, also in a crowd. Only there is their buffer
# small. The service listens only on loopback, where windows are left alone, so this starts another node.

# Makes so many connections at once, and prints the scale and the receive buffer that the server has for the last one.
window_at() ( # window_at PORT CONNECTIONS
    for ((number = 0; number < $2; number++)); do exec {socket}<>"/dev/tcp/127.0.0.1/$1"; done
    inode=$(stat --dereference --format %i "/dev/fd/$socket")
    own=$(ss -Htne state established "dport = :$1" | awk -v inode="ino:$inode " 'index($0, inode) { print $3 }')
    sleep 1
    ss -HtnOim state established "dst $own" | sed -E 's/.*,rb([0-9]+),.* wscale:[0-9]+,([0-9]+) .*/scale \2, buffer \1/'
)

has_window() { # has_window EXPECTED PORT CONNECTIONS
    local found
    found=$(window_at "$2" "$3")
    [ "$found" = "$1" ] || fail "the last of $3 connections to port $2 has $found, instead of $1"
}

check_windows() {
    local plain crowded port
    systemd-run --quiet --unit plain python3 -c 'import signal, socket; kept = socket.create_server(("", 7419)); signal.pause()'
    systemd-run --quiet --unit exposed helio node --id 1 --data /var/lib/exposed --cores 1 --segment-bytes 1M --insecure \
        --client 0.0.0.0:7410 --advertise-client 127.0.0.1:7410 --peer 127.0.0.1:7510 --http 0.0.0.0:7411 --s3 0.0.0.0:7412
    within "$TIMEOUT" helio status --nodes 127.0.0.1:7410
    within "$TIMEOUT" bash -c ': <>/dev/tcp/127.0.0.1/7419'
    plain=$(window_at 7419 1)
    [[ $plain =~ ^scale\ ([5-9]|1[0-4]), ]] || fail "a plain listener has $plain"
    crowded="${plain%,*}, buffer $((24 << 10))"
    # This kernel cannot grow a buffer that was set.
    if [[ $(uname -r) == 5.10.* ]]; then crowded=$plain; fi
    for port in 7410 7411 7412; do
        has_window "$plain" "$port" 1
        has_window "$crowded" "$port" 12
        has_window "$plain" "$port" 1
    done
    systemctl stop plain exposed
    rm -r /var/lib/exposed
}
inside check_windows
