# shellcheck shell=bash
# Runs, times and counts the stages of .ci/run. A stage is a function `stage_NAME`. A lane is a process group that runs stages in
# order; lanes run side by side. A stage's output is printed in one piece when it ends.

work=$(mktemp -d) || exit 1
touch "$work/counts" "$work/times" "$work/failures"
declare -A lanes
trap 'rm -rf "$work"' EXIT
trap 'interrupt 129' HUP
trap 'interrupt 130' INT
trap 'interrupt 141' PIPE
trap 'interrupt 143' TERM

# Each such line of a stage is one skipped check. The network tests put a scenario's name first.
NOT_RUN='^[^ ]* *not run: '

count() { echo "$1 $2 $3 ${stage:-run}" >>"$work/counts"; } # count PASSED FAILED SKIPPED
fail() { count 0 1 0; echo "FAILED: $1"; }
skipped() { grep -acE "$NOT_RUN" "$work/$stage.log"; }

# Root can run everything, so a skipped check fails its stage unless the caller has allowed that. HELIO_STRICT=1 does so for any user.
judge_skips() {
    [[ $EUID -eq 0 || -n ${HELIO_STRICT:-} ]] || return 0
    local allowed=" ${HELIO_ALLOW_SKIP:-} "
    [[ ${allowed//,/ } != *" $stage "* ]] || return 0
    awk -v stage="$stage" '$4 == stage && $3 { exit 1 }' "$work/counts" ||
        fail "$stage skipped checks: provide what they need, or allow it with HELIO_ALLOW_SKIP=$stage"
}

check() { # check NAME COMMAND...: exit code 77 means that the command could not run in full
    local before
    before=$(skipped)
    "${@:2}"
    case $? in
        0) count 1 0 0; echo "ok: $1" ;;
        77) [ "$(skipped)" -gt "$before" ] || echo "not run: $1" ;;
        *) fail "$1" ;;
    esac
}

# What failed, and why. A test's panic is printed only if the test failed, and has its message in the next line.
failures() {
    awk '/^---- .* stdout ----$/ { is_failed = 1 }
        is_failed && /panicked at / { is_failed = 0; lines = 2 }
        lines-- > 0 || /^(FAILED:? |ERROR [a-z]+\/|WRONG: |test .* FAILED$|error: test failed)/ { print substr($0, 1, 300) }' | head -n 12
}

run_stage() {
    local stage=$1 began=$SECONDS TIMEFORMAT='%0R %0U %0S' wall user system
    # Checks give the verdicts. The subshell fails only if the stage's own shell dies.
    { time { ("stage_$stage"; true) &>>"$work/$stage.log"; }; } 2>"$work/$stage.time" || fail "$stage ended early" >>"$work/$stage.log"
    read -r wall user system < <(tail -n 1 "$work/$stage.time")
    declare -F "stage_$stage" >/dev/null || fail "there is no stage $stage" >>"$work/$stage.log"
    count 0 0 "$(skipped)"
    judge_skips >>"$work/$stage.log"
    {
        flock 9
        printf '%-14s %6d %6d %6d\n' "$stage" "$began" "$wall" $((user + system)) >&9
        printf '\n== %s: %d s, CPU %d s\n' "$stage" "$wall" $((user + system))
        cat "$work/$stage.log"
        failures <"$work/$stage.log" >>"$work/failures"
    } 9>>"$work/times"
    rm "$work/$stage.log"
}

start() { # start LANE STAGE...
    # Without job control the lane would ignore SIGINT, and so would every program under test.
    set -m
    (
        set +m
        for name in "${@:2}"; do run_stage "$name"; done
    ) </dev/null &
    lanes[$1]=$!
    set +m
}

await() { # await LANE...: also ends what its stages left running
    local lane
    for lane in "$@"; do
        wait "${lanes[$lane]}" || fail "the lane $lane ended early"
        end_groups "${lanes[$lane]}"
        unset "lanes[$lane]"
    done
}

run() { start main "$@"; await main; } # run STAGE...

# Prints those of the given process groups that still run, and the groups of their descendants: `timeout` and browsers make their own.
live_groups() {
    cat /proc/[0-9]*/stat 2>/dev/null | awk -v roots=" $* " '
        { pid = $1; sub(/.*\) /, ""); if ($1 != "Z") { parent[pid] = $2; group[pid] = $3 } }
        END {
            for (pid in group)
                for (above = pid; above in group; above = parent[above])
                    if (index(roots, " " group[above] " ")) found[group[pid]]
            for (id in found) print id
        }'
}

# SIGINT comes first, since the tests clean up after it. Each signal gets 15 seconds.
end_groups() {
    local groups=("$@") signal tick
    for signal in INT TERM KILL; do
        for tick in {1..30}; do
            mapfile -t groups < <(live_groups "${groups[@]}")
            [ ${#groups[@]} -gt 0 ] || return 0
            [ "$tick" -gt 1 ] || kill -s "$signal" -- "${groups[@]/#/-}" 2>/dev/null
            sleep 0.5
        done
    done
}

interrupt() { # interrupt EXIT-CODE
    local log
    trap '' HUP INT PIPE TERM
    end_groups "${lanes[@]}"
    for log in "$work"/*.log; do
        [ -e "$log" ] || continue
        printf '\n== %s: interrupted\n' "$(basename "$log" .log)"
        cat "$log"
    done
    fail "interrupted"
    summary
    exit "$1"
}

# Prints the times and the last line. Fails if a check did.
summary() {
    printf '\n%-14s %6s %6s %6s\n' seconds start wall CPU
    sort -s -n -k 2,2 "$work/times" | awk -v wall="$SECONDS" '{ print; cpu += $4 } END { printf "%-14s %6d %6d %6d\n\n", "all", 0, wall, cpu }'
    cat "$work/failures" # With their seeds, for those who see only the end of the output.
    awk '{ passed += $1; failed += $2; skipped += $3 }
        $2 && !named[$4]++ { print "FAILED: " $4 }
        END { printf "%d passed, %d failed%s\n", passed, failed, skipped ? ", " skipped " skipped" : ""; exit (failed > 0) }' "$work/counts"
}
