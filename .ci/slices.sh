# shellcheck shell=bash
# Keeps tests/slices.tsv, which has a line for each slice: its name, its seconds, and the commit at which it last passed. A slice that
# has never passed has a dash for both. Needs lanes.sh.

SLICE_TABLE=tests/slices.tsv
# What a slice may take, and what is expected of one that has never passed.
SLICE_SECONDS_MAX=1500

mapfile -t SLICES < <(cut -f 1 "$SLICE_TABLE")
is_slice() { [[ " ${SLICES[*]} " == *" $1 "* ]]; }

# Whether the working tree has the source of a commit. The table is no source, or committing it would outdate every line.
has_source_of() { # has_source_of COMMIT
    git cat-file -e "$1^{commit}" 2>/dev/null && git diff --quiet "$1" -- . ":!$SLICE_TABLE" &&
        [ -z "$(git ls-files --others --exclude-standard)" ]
}

# Prints the name and seconds of each slice that has not passed on this source, the stalest first.
stale_slices() {
    local name seconds commit behind
    while IFS=$'\t' read -r name seconds commit; do
        has_source_of "$commit" && continue
        behind=$(git rev-list --count "$commit..HEAD" -- 2>/dev/null) || behind=inf
        echo "$behind $name ${seconds/-/$SLICE_SECONDS_MAX}"
    done <"$SLICE_TABLE" | sort --stable --general-numeric-sort --reverse --key 1,1 | cut -d ' ' -f 2-
}

# The commit whose source this run builds; empty if the tree has changes.
tested=$(git rev-parse --short=8 HEAD 2>/dev/null) && has_source_of "$tested" || tested=

# Rewrites the line of a slice that has just run, if all its checks ran and passed on the source of a commit.
record_slice() { # record_slice NAME
    local seconds
    # shellcheck disable=SC2154 # lanes.sh sets `work`.
    awk -v stage="$1" '$4 == stage { passed += $1; others += $2 + $3 } END { exit !(passed && !others) }' "$work/counts" || return 0
    if ! has_source_of "$tested"; then
        echo "$1 has passed, but $SLICE_TABLE records only a commit that stays unchanged during the run"
        return 0
    fi
    seconds=$(awk -v stage="$1" '$1 == stage { print $3 }' "$work/times")
    sed -i "s/^$1\t.*/$1\t$seconds\t$tested/" "$SLICE_TABLE"
}

# Runs the stalest slices that are expected to end within the time, which counts from the start of the script. `prepare` runs first.
run_stale() { # run_stale MINUTES
    local name seconds slices line is_prepared=
    mapfile -t slices < <(stale_slices)
    for line in "${slices[@]}"; do
        read -r name seconds <<<"$line"
        if [[ -z $is_prepared && $((SECONDS + seconds)) -le $((60 * $1)) ]]; then
            prepare
            is_prepared=1
        fi
        if [ $((SECONDS + seconds)) -le $((60 * $1)) ]; then
            run "$name"
            record_slice "$name"
        else
            echo "no time for $name, which takes $seconds s"
        fi
    done
}
