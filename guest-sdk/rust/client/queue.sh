#!/bin/sh
set -eu

usage='A client of the queue.

push JOB          adds a job
work COMMAND...   runs the command for each job, passing the job as JSON in the environment variable JOB
watch             prints job events'

# The exit code for a refusal, and for a wait that timed out.
refused=9

work() {
  while :; do
    # Example: {"job":"resize 7.png","ticket":1795296000000004,"tries":1}.
    taken=$(coracle call jobs take --wait 60m) || { [ $? = $refused ] && continue; exit 1; }
    job=${taken#*:} ticket=${taken##*\"ticket\":}
    # A failed job is retried when its lease expires.
    if JOB=${job%,\"ticket\":*} "$@"; then
      coracle call jobs 'done' "ticket=${ticket%,*}" > /dev/null || [ $? = $refused ]
    fi
  done
}

case $#:${1-} in
  2:push) coracle call jobs push "job=$2" ;;
  1:watch) exec coracle watch jobs ;;
  1:work) echo "$usage" >&2 && exit 1 ;;
  *:work) shift && work "$@" ;;
  *) echo "$usage" >&2 && exit 1 ;;
esac
