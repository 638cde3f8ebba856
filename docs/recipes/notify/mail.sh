#!/bin/sh
# Mails each notification. It needs jq, and a sendmail such as that of Postfix or msmtp.
#
#   MAILTO=ops@example.org leasehold serve --notify-command /etc/leasehold/mail.sh
set -eu
: "${MAILTO:?set it to the address that gets the alerts}"

message=$(jq --raw-output '
  def decoded: gsub("%3C"; "<") | gsub("%3E"; ">") | gsub("%26"; "&") | gsub("%40"; "@") | gsub("%5B"; "[");
  def name: [.namespace, .job.name // "the store"] | map(select(. != "")) | join(":");

  "To: \(env.MAILTO)",
  # A header may have only printable ASCII.
  "Subject: [leasehold] \(.event): \(name | gsub("[^ -~]"; "?") | .[:200])",
  # A notification that is repeated has the same id.
  "Message-ID: <\(.id)@leasehold.invalid>",
  "Auto-Submitted: auto-generated",
  "MIME-Version: 1.0",
  "Content-Type: text/plain; charset=utf-8",
  "Content-Transfer-Encoding: 8bit",
  "",
  (.text | decoded)
')
if [ -z "$message" ]; then
  echo "mail.sh got no notification on stdin; has another command read it?" >&2
  exit 1
fi

# If sendmail fails, so does this script, and the server tries again.
printf '%s\n' "$message" | sendmail -i -t
