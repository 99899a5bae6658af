# shellcheck shell=bash disable=SC2034 # The parts use these variables.
# What the parts share. Each runs in `sandbox`, in the folder WORK, and ends at its first failure.
set -euo pipefail
helio=$RELEASE/helio-$VERSION-linux-amd64
archive=$RELEASE/heliograph-$VERSION.oci.tar
images=$TOP/tools/images

fail() { echo "WRONG: $1" >&2; exit 1; }

needs() { # needs PROGRAM...
    local program
    for program; do
        command -v "$program" >/dev/null || { echo "not run: ${0##*/} needs $program"; exit 77; }
    done
}

says() { # says TEXT COMMAND...: it succeeds, and prints this text
    local said
    said=$("${@:2}" 2>&1) || fail "${*:2}: $said"
    [[ $said == *"$1"* ]] || fail "${*:2}: no '$1' in: $said"
}

soon() { # soon COMMAND...: it succeeds within two minutes
    local end=$((SECONDS + 120))
    until "$@" >"$WORK/soon.log" 2>&1; do
        [ "$SECONDS" -lt "$end" ] || fail "$*: $(tail "$WORK/soon.log")"
        sleep 0.5
    done
}

has_the_images() { # has_the_images FOLDER: each of the sample images once, and nothing else
    sums() { find "$1" -type f \( -name '*.png' -o -name '*.jpg' \) -exec sha256sum {} + | cut -c 1-64 | sort; }
    [ "$(sums "$1")" = "$(sums "$images")" ] || fail "$1 has other images: $(ls "$1")"
}

start_node() { # One node with keys on loopback, and the inbox `gallery`.
    "$helio" keys init >/dev/null
    export HELIO_KEY=$WORK/heliograph-keys/admin.pem
    "$helio" node --id 1 --data data --cores 2 --key heliograph-keys/node-1.pem 2>node.log &
    soon "$helio" register gallery
}

load_image() { # load_image ARCHITECTURE: gives podman the image `heliograph`, in a storage of its own.
    printf '[storage]\ndriver = "overlay"\ngraphroot = "%s/storage"\nrunroot = "/run/storage"\n' "$WORK" >storage.conf
    # The machine may allow lower limits than podman's defaults.
    printf '[containers]\ndefault_ulimits = []\n[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\nlock_type = "file"\n' \
        >containers.conf
    printf '[network]\nnetwork_config_dir = "%s/networks"\n' "$WORK" >>containers.conf
    export CONTAINERS_STORAGE_CONF=$WORK/storage.conf CONTAINERS_CONF=$WORK/containers.conf
    podman tag "$(podman pull --quiet --arch "$1" "oci-archive:$archive")" heliograph
}
