#!/bin/bash
# Pushes the journal's new entries to weir as JSON: journal.sh CURSOR_FILE [OPTION OF JOURNALCTL...].
# Run it from a timer. The cursor moves only after weir has acked every entry, so none is skipped.
set -euo pipefail
cursor=${1:?usage: journal.sh CURSOR_FILE [OPTION OF JOURNALCTL...]}
shift
rm -f "$cursor.new"
[ ! -e "$cursor" ] || cp "$cursor" "$cursor.new"
journalctl --cursor-file "$cursor.new" --output json --all --quiet "$@" | weir push
[ ! -e "$cursor.new" ] || mv "$cursor.new" "$cursor"
