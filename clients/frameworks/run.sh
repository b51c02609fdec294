#!/usr/bin/env bash
# run.sh [FRAMEWORK...]: installs the frameworks and the clients into the user's cache, and runs
# frameworks.py. Needs python3, npm and mvn. Build bin/weir first.
set -euo pipefail
cd "$(dirname "$0")"
clients=$(cd .. && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/weir/frameworks
mkdir -p "$cache"
python3 -m venv "$cache/venv"
"$cache/venv/bin/pip" install -q --disable-pip-version-check "$clients/python" \
	celery==5.7.0 fastapi==0.171.0 flask==3.1.3 gevent==26.9.0 'gunicorn[gevent]==27.0.1' uvicorn==0.59.1
(cd "$clients/typescript" && npm ci --silent --ignore-scripts && npm run --silent build)
npm install --silent --ignore-scripts --prefix "$cache" express@5.3.0 pino@10.4.0 "$clients/typescript"
mvn -q -B -f "$clients/java/pom.xml" compile dependency:build-classpath \
	-Dmdep.outputFile="$cache/classpath"
WEIR_BIN=${WEIR_BIN:-$clients/../bin/weir} "$cache/venv/bin/python" frameworks.py "$cache" "$@"
