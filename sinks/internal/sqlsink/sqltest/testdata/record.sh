#!/bin/sh
# Records the output of nginx, pino and Python's logging in this directory. NODE_PATH must lead to pino.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

# A request without an upstream, logged with and without escape=json.
# shellcheck disable=SC2016 # these are nginx's variables
format='{"status":"$status","upstream_status":"$upstream_status","upstream_time":"$upstream_response_time","referer":"$http_referer"}'
cat >"$work/nginx.conf" <<END
pid $work/pid;
events {}
http {
    log_format escaped escape=json '$format';
    log_format plain '$format';
    access_log $work/access escaped;
    access_log $work/access plain;
    server { listen unix:$work/socket; return 204; }
}
END
nginx -e stderr -c "$work/nginx.conf" -g 'daemon off;' &
curl -s --retry 5 --retry-all-errors --unix-socket "$work/socket" http://localhost/
kill -QUIT $!
wait
cp "$work/access" nginx.jsonl

node >pino.jsonl <<'END'
Date.now = () => 1790000000500;
const log = require("pino")({ base: null }).child({ module: "app", req: { id: 1 } });
log.info("started");
log.child({ module: "billing" }).info({ req: { id: 2 } }, "paid");
END

# Summer, winter, and the hour that occurs twice.
TZ=Europe/Berlin python3 >python.jsonl <<'END'
import logging
formatter = logging.Formatter('{"asctime":"%(asctime)s","message":"%(message)s"}')
for at in 1790000000.5, 1800000000, 1792888200:
    print(formatter.format(logging.makeLogRecord({"msg": "paid", "created": at, "msecs": at % 1 * 1000})))
END
