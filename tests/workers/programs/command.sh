#!/bin/sh
# The command for `helio work`. It does what the image's name says: see scenario.py.
tag=${HELIO_IMAGE_PATH%%.*}
echo "$tag $HELIO_IMAGE_ATTEMPT $PPID" >>"$CALLS"
IFS=.
for step in $HELIO_IMAGE_PATH$ALWAYS; do
    case $step in
        once) [ "$HELIO_IMAGE_ATTEMPT" = 1 ] || break ;;
        wait) until [ -e "go-$tag" ]; do sleep 0.5; done ;;
        hang) sleep 3600 ;;
        fail) echo "no model" >&2 && exit 3 ;;
        ramble) printf '%3000s\n' '' | sed 's/ /é/g' >&2 && exit 3 ;;
        reject) echo "not a cat" >&2 && exit 65 ;;
        panic) kill -9 $$ ;;
        crash) kill -9 "$PPID" $$ ;;
        empty) exit 0 ;;
        huge) exec head -c 2097152 /dev/zero ;;
        label) printf 'score=0.9\nok=true\nline=4\n' >>"$HELIO_RESULT_LABELS" ;;
        turn) echo "turn=$HELIO_IMAGE_ORDER_KEY,${HELIO_IMAGE_BEGINS_KEY:-0},$PPID" >>"$HELIO_RESULT_LABELS" ;;
        told) cat "$1" >"$HELIO_RESULT_LABELS" ;;
        unlabel) echo "@remove=line,absent" >>"$HELIO_RESULT_LABELS" ;;
        facts)
            printf '["%s","%s","%s","%s","%s","%s",' "$HELIO_IMAGE_NAME" "$HELIO_IMAGE_PATH" "$HELIO_IMAGE_SENDER" \
                "$HELIO_IMAGE_ORIGIN" "$HELIO_IMAGE_TYPE" "$HELIO_IMAGE_ID"
            exec printf '%s,%s,"%s",%s,%s,%s,%s]' "$HELIO_IMAGE_PLACE" "$HELIO_IMAGE_BYTES" "$HELIO_IMAGE_CHECKSUM" \
                "$HELIO_IMAGE_ACCEPTED_MS" "$HELIO_IMAGE_ATTEMPT" "$(date -d "$HELIO_IMAGE_MODIFIED" +%s)" "$HELIO_IMAGE_LABELS"
            ;;
        mislabel) echo "no key=x" >>"$HELIO_RESULT_LABELS" ;;
        rename) echo "@name=$tag.json" >>"$HELIO_RESULT_LABELS" ;;
        crops)
            for number in 1 2; do
                crop=$HELIO_OUTPUTS/${HELIO_IMAGE_PATH%.*}-$number.${HELIO_IMAGE_PATH##*.}
                printf 'crop %s' "$number" >"$crop"
                case $HELIO_IMAGE_PATH in *.vary*) printf ' of attempt %s' "$HELIO_IMAGE_ATTEMPT" >>"$crop" ;; esac
                echo kind=crop >"$crop.labels"
            done
            ;;
    esac
done
[ -z "$PASS_ON" ] || exit 0
printf 'seen '
exec cat "$1"
