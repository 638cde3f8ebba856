# Usage: sh job TAG
# Logs its start and end, and runs until the file TAG.stop or all.stop exists. The kernel's own locks detect an
# overlap: at most $SLOTS (1 or 2) jobs may be alive at once.
exec 9>>slot1
flock -n 9 || { [ "$SLOTS" = 2 ] && exec 9>>slot2 && flock -n 9; } || echo "overlap $1" >>log
# Cleaning up takes a while, so that a successor that starts too early overlaps.
trap 'sleep 0.5 9>&-; exit 143' TERM
echo $$ >"$1.pid"
echo "start $1 $LEASE_TOKEN" >>log
while [ -e job ] && [ ! -e "$1.stop" ] && [ ! -e all.stop ]; do sleep 0.1 9>&-; done
echo "end $1" >>log
