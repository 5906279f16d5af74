#!/usr/bin/env bash
# Usage: stages.sh TIER TARGET...
# Runs make targets in turn, also after one has failed. It ends with their times, what they skipped, and the failures.
# If RESUME is set, a target that has already passed with the same value is not run again.
set -uo pipefail

tier=$1
shift
logs=bin/logs/$tier
mkdir -p "$logs" || exit
resume=${RESUME:-}
trap 'exit 130' INT

clock() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# run STAGE prints its output, and leaves its time and outcome in STAGE.result.
run() {
	local stage=$1 began=$SECONDS outcome=ok
	if [ -n "$resume" ] && [ "$(cat "$logs/$stage.passed" 2>/dev/null)" = "$resume" ]; then
		outcome='passed earlier'
	else
		echo "== $stage"
		rm -f "$logs/$stage.passed"
		if "${MAKE:-make}" --no-print-directory "$stage" 2>&1 </dev/null | tee "$logs/$stage.log"; then
			[ -z "$resume" ] || echo "$resume" >"$logs/$stage.passed"
		else
			outcome=FAILED
		fi
		echo "== $stage: $outcome after $(clock $((SECONDS - began)))"
	fi
	echo "$(clock $((SECONDS - began))) $outcome" >"$logs/$stage.result"
}

for stage; do
	run "$stage"
done

table='' failed=''
for stage; do
	read -r took outcome <"$logs/$stage.result"
	[ "$outcome" != FAILED ] || failed="$failed $stage"
	table+=$(printf '\n  %-22s %6s  %s' "$stage" "$took" "$outcome")
done

printf '\nmake %s took %s. Its logs are in %s.%s\n' "$tier" "$(clock $SECONDS)" "$logs" "$table"
for stage; do grep -ahiE '^skipped[: ]' "$logs/$stage.log"; done
for stage in $failed; do
	printf '\n== %s failed; to repeat it: make %s\n' "$stage" "$stage"
	if grep -aqx 'Failures:' "$logs/$stage.log"; then
		sed '1,/^Failures:$/d' "$logs/$stage.log"
	else
		tail -n 300 "$logs/$stage.log"
	fi
done
[ -z "$failed" ]
