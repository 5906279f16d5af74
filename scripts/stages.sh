#!/usr/bin/env bash
# Usage: stages.sh TIER TARGET...
# Runs make targets in turn, also after one has failed. It ends with their times, what they skipped, and the failures.
# If RESUME is set, a target that has already passed with the same value is not run again.
# The targets in BACKGROUND run in turn beside the others, and show their output when they end. Those listed after the last of them wait.
set -uo pipefail

tier=$1
shift
logs=bin/logs/$tier
mkdir -p "$logs" || exit
resume=${RESUME:-}
background=${BACKGROUND:-}
trap 'exit 130' INT

clock() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# run STAGE prints its output, and leaves its time and outcome in STAGE.result.
run() {
	local stage=$1 began=$SECONDS outcome=ok
	trap 'exit 130' INT # It runs in a subshell.
	if [ -n "$resume" ] && [ "$(cat "$logs/$stage.passed" 2>/dev/null)" = "$resume" ]; then
		outcome='passed earlier'
	else
		echo "== $stage"
		rm -f "$logs/$stage.passed"
		if "${MAKE:-make}" --no-print-directory "$stage" 2>&1 3>&- </dev/null | tee "$logs/$stage.log"; then
			[ -z "$resume" ] || echo "$resume" >"$logs/$stage.passed"
		else
			outcome=FAILED
		fi
		echo "== $stage: $outcome after $(clock $((SECONDS - began)))"
	fi
	echo "$(clock $((SECONDS - began))) $outcome" >"$logs/$stage.result"
}

in_background() { [[ " $background " == *" $1 "* ]]; }

# A stage that never reports has failed.
for stage; do echo '0:00 FAILED' >"$logs/$stage.result"; done

# The stages up to the last one in the background.
overlapping=0
for ((i = 1; i <= $#; i++)); do
	if in_background "${!i}"; then overlapping=$i; fi
done

# The two sides of a pipeline run at once and, unlike a job with &, both get Ctrl-C. Nothing goes through the pipe.
{
	for stage; do
		in_background "$stage" || continue
		echo "== $stage runs in the background"
		output=$(run "$stage") || exit
		echo "$output"
	done >&3 | for stage in "${@:1:overlapping}"; do
		in_background "$stage" || run "$stage"
	done
} 3>&1
for stage in "${@:overlapping+1}"; do
	(run "$stage")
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
