# shellcheck shell=bash disable=SC2034,SC2153 # The parts use these variables, and `run` sets WORK.
# What the parts share. Each runs in `sandbox`, in the folder WORK, and ends at its first failure.
set -euo pipefail
# shellcheck source=tests/harness.sh
. "$TOP/tests/harness.sh"
work=$WORK
helio=$RELEASE/helio-$VERSION-linux-amd64
archive=$RELEASE/heliograph-$VERSION.oci.tar
images=$TOP/tools/images

fail() { echo "WRONG: $1" >&2; exit 1; }

says() { # says TEXT COMMAND...: it succeeds, and prints this text
    local said
    said=$("${@:2}" 2>&1) || fail "${*:2}: $said"
    [[ $said == *"$1"* ]] || fail "${*:2}: no '$1' in: $said"
}

manual() { # manual PAGE TEXT: the one block of that page which has this text
    awk -v text="$2" 'BEGIN { RS = "```" } NR % 2 == 0 && index($0, text) { sub(/^[^\n]*\n/, ""); printf "%s", $0; found++ }
        END { exit found != 1 }' "$TOP/$1" || fail "not exactly one block of $1 has: $2"
}

soon() { within $((2 * TIMEOUT)) "$@" || exit 1; }

has_the_images() { # has_the_images FOLDER: each of the sample images once, and nothing else
    sums() { find "$1" -type f \( -name '*.png' -o -name '*.jpg' \) -exec sha256sum {} + | cut -c 1-64 | sort; }
    [ "$(sums "$1")" = "$(sums "$images")" ] || fail "$1 has other images: $(ls "$1")"
}

start_gallery() { # One node with keys at the default address, and the inbox `gallery`.
    net=127.0.0 start_cluster 'cores=2 keys=on drives=1 history=on nodes=1'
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
