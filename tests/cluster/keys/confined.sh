#!/bin/sh
# Run by confined.rs, in a folder of its own. CONFIG and DATA belong to the one node of the cluster that is stopped.
set -eux
umask 027
export PATH="${HELIO%/*}:$PATH" TMPDIR="$PWD" XDG_CONFIG_HOME="$PWD/config"
running=
trap 'for pid in $running; do kill "$pid" || true; done; wait' EXIT

await() {
    for _ in $(seq 600); do
        if "$@"; then return; fi
        sleep 0.05
    done
    return 1
}
has_mode() { [ "$(stat -c %a "$2")" = "$1" ]; }
# The kernel kills the command in the middle of its first large file.
cut_short() { ! sh -c 'ulimit -c 0; ulimit -f 128; exec "$@"' sh "$@" >/dev/null 2>&1; }

helio node --config "$CONFIG" & running="$running $!"
helio gateway --http 127.0.0.1:0 >gateway.log 2>&1 & running="$running $!"
helio console >console.log & running="$running $!"
helio help >/dev/null
helio completions bash >/dev/null
helio manual
helio keys client camera
helio keys client camera
helio register gallery
helio register vault --seal --seal-key vault.key
helio register detect --pool
helio route add line --to detect
helio route test line cat.png
helio link list
helio cluster list
helio list
helio definitions export >definitions.toml
helio definitions apply definitions.toml

mkdir card copies
cp "$TOOLS/images/chelsea.png" cat.png
helio thumbnail 64 <cat.png >small.jpg
helio send card --watch --settle 100ms --move-to sent --to line & running="$running $!"
cp -p cat.png card
await test -e sent/cat.png
helio work detect --result-to gallery -- sh -c 'ls -l / | sort >/dev/null && timeout 60 cp -p "$@" seen.png && cat seen.png' sh {}
helio retry detect --all
helio workers detect
helio send cat.png --to vault
helio send "$TOOLS/images" --include '*.jpg' --to gallery

cut_short helio peek gallery 1 --out copies/cat.png
has_mode 600 copies/.heliograph-partial*
helio peek gallery 1 --out copies/cat.png
has_mode 640 copies/cat.png
cut_short helio inbox vault --seal-key vault.key --out opened
has_mode 600 opened/.heliograph-partial*-n*
helio inbox vault --seal-key vault.key --out opened --keep-paths --wait 0
has_mode 640 opened/cat.png
has_mode 640 opened/.heliograph-inbox
helio drop gallery 1 --yes
helio inbox gallery --out pictures --wait 0
helio find detect --since yesterday --out found
has_mode 640 found/*cat.png
XDG_STATE_HOME="$PWD/state" helio replay detect --to detect
helio archive --create records
helio archive detect --to records
helio archive --verify records
helio where detect 1
helio find --everywhere --out set --layout '{origin}/{path}' --sidecar json || [ $? -lt 128 ]
helio erase detect 1 --yes
helio audit --since yesterday
helio route list
helio route remove line --all --yes
helio unregister detect --yes
await helio status
await grep -q sign-in console.log
await grep -q http gateway.log
for pid in $running; do
    kill "$pid"
    wait "$pid"
done
running=

helio demo --images-count 6 --keep --dir .
has_mode 700 heliograph-*
helio log verify "$DATA"
# What these find does not matter, as long as no signal ends them.
helio snapshot inspect "$DATA" || [ $? -lt 128 ]
helio trace s1.1 --data "$DATA" || [ $? -lt 128 ]
helio doctor --config "$CONFIG" || [ $? -lt 128 ]
helio salvage "$DATA" --all --out saved || [ $? -lt 128 ]
tar xf "$TOOLS/../tests/compat/format1/cluster.tar.gz"
helio migrate --dry-run d1 d2
