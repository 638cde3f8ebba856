# Usage: sh work ROLE
# Logs its start and end, and works for as long as the test locks the file ROLE.gate. The kernel's own lock on the
# file `slot` detects an overlap.
exec 9>>slot
flock -n 9 || echo "overlap $1" >>log
echo "start $1" >>log
flock "$1.gate" true 9>&-
echo "end $1" >>log
