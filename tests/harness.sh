# shellcheck shell=bash
# What the shell suites share. A suite exits with 1 if a check failed, else with 77 if one could not run.
TOP=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
net=127.$((RANDOM % 250 + 2)).$((RANDOM % 250 + 2)) # Of this run alone, so no test looks for free ports. Node N is at $net.N.
export HELIO_VOLATILE_DATA=1 # The folder of a run may lie on tmpfs or overlayfs.
# Seconds. Only a failing test waits so long. Every wait derives from it, except a limit that the product promises.
TIMEOUT=$(($(<"$TOP/tests/timeout") * ${HELIO_SLOWDOWN:-1}))
pids=()

cannot_run() { echo "not run: $1"; exit 77; }

needs() { # needs PROGRAM...
    local program
    for program; do command -v "$program" >/dev/null || cannot_run "it needs the program $program; see tests/README.md"; done
}

find_helio() {
    helio=$(realpath -m "${HELIO:-${CARGO_TARGET_DIR:-$TOP/target}/debug/helio}")
    needs "$helio"
}

end_processes() {
    kill "${pids[@]}" 2>/dev/null || true
    wait
    pids=()
}

make_work() { # At the exit, the processes in `pids` are ended, and the folder `work` is removed.
    work=$(mktemp -d) || exit 1
    trap 'end_processes; rm -rf --one-file-system "$work"' EXIT
}

within() { # within SECONDS COMMAND...: repeats it until it succeeds
    local end=$((SECONDS + $1)) said
    until said=$("${@:2}" 2>&1); do
        [ "$SECONDS" -lt "$end" ] || { echo "WRONG: ${*:2}: $(tail <<<"$said")" >&2; return 1; }
        sleep 0.2
    done
}

# Verdicts go to a file, so that checks can run in the background.
verdict() { echo "$1" | tee -a "$work/verdicts"; }
skip() { verdict "not run: $1"; }
check() { if "${@:2}"; then verdict "ok: $1"; else verdict "FAILED: $1"; fi; } # check NAME COMMAND...

check_suite() { # The same for a command whose exit code 77 means that it could not run.
    local began=$SECONDS
    "${@:2}"
    case $? in
        0) verdict "ok: $1, $((SECONDS - began)) s" ;;
        77) skip "$1" >/dev/null ;; # It has said why.
        *) verdict "FAILED: $1" ;;
    esac
}

summary() { # Prints the last line, after the ends of the logs if a check failed. Returns the exit code.
    ! grep -q ^FAILED "$work/verdicts" || tail -n 20 "$work"/*.log 2>/dev/null
    awk '/^ok/ { passed++ } /^FAILED/ { failed++ } /^not run/ { skipped++ }
        END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit failed ? 1 : skipped ? 77 : 0 }' "$work/verdicts"
}

start_node() { # start_node N: pids[N - 1] is its process
    local flags
    mapfile -t flags < <(HELIO_SHAPE=$shape "$TOP/tests/shape.py" flags "$1" "$net")
    (cd "$work" && exec "$helio" node "${flags[@]}" --http "$net.$1:7480" "${node_flags[@]}" 2>>"node-$1.log") &
    pids[$1 - 1]=$!
}

await_node() { within $((2 * TIMEOUT)) "$helio" status --nodes "$net.$1:7400"; } # await_node N: it answers, and the cluster has a leader

# With keys, it exports the administrator's as HELIO_KEY. CERTIFIED names hosts for the nodes' certificates.
start_cluster() { # start_cluster 'PINNED WORDS OF THE SHAPE' FLAG...
    local number
    needs python3
    shape=$(HELIO_SHAPE="${HELIO_SHAPE:-} $1" "$TOP/tests/shape.py") || exit 1
    node_flags=("${@:2}")
    export XDG_CONFIG_HOME=$work/config XDG_STATE_HOME=$work/state # Not the keys of the user who runs this.
    unset HELIO_KEY
    if [[ $shape == *keys=on* ]]; then
        (cd "$work" && "$helio" keys init --nodes "${shape##*nodes=}" ${CERTIFIED:+--hosts "$CERTIFIED"} >/dev/null) || exit 1
        export HELIO_KEY=$work/heliograph-keys/admin.pem
    fi
    for number in $(seq "${shape##*nodes=}"); do start_node "$number"; done
    await_node 1 || { tail "$work"/node-*.log; exit 1; }
    [[ $shape == *history=on* ]] || "$helio" cluster set --retain-for off --nodes "$net.1:7400" >/dev/null || exit 1
}

make_key() { # make_key NAME RIGHT...: writes $work/NAME.pem, and prints its token
    "$helio" keys client "$@" --out "$work/$1.pem" --nodes "$net.1:7400" >/dev/null && sed -n 's/^Token: *//p' "$work/$1.pem"
}

install_typescript() { # install_typescript SOURCES: compiles the module into `work`. Returns 1 without npm's registry.
    local module=$work/node_modules/heliograph
    npm install --prefix "$work" --silent --no-audit --no-fund typescript@5.9 @types/node@20 || return 1
    mkdir "$module" && cp -r "$1"/{src,*.json} "$module" && "$work/node_modules/.bin/tsc" --project "$module" || exit 1
}
