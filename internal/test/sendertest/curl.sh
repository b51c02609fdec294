#!/bin/sh
# Sends events with curl, 1000 lines in each request: curl.sh URL COUNT
set -eu
for first in $(seq 0 1000 $(($2 - 1))); do
	last=$((first + 999))
	[ $last -lt "$2" ] || last=$(($2 - 1))
	seq "$first" $last | sed 's/.*/{"_msg":"event &"}/' |
		curl -sS --fail --retry 1000 --retry-all-errors --retry-delay 1 \
			-H 'Content-Type: application/stream+json' --data-binary @- "$1/insert/jsonline"
done
