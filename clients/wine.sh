#!/usr/bin/env bash
# Usage: wine.sh [LANGUAGE...]
#
# Builds copies of the Python, TypeScript and Java clients with the runtimes for Windows, and runs clients/tls.sh
# with each. weida/wine/check.sh prepares Wine and calls this script. ".ci/install windows" installs the runtimes.
set -euo pipefail
clients=$(cd "$(dirname "$0")" && pwd)
runtimes=${XDG_CACHE_HOME:-$HOME/.cache}/weir/windows
if [ ! -f "$runtimes/python.exe" ]; then
	echo "skipped: the clients under Wine need .ci/install windows" >&2
	[ "${CI:-}" != true ]
	exit
fi
export WEIR_BIN=${WEIR_BIN:-$clients/../bin/weir}
export WINEPATH="Z:$runtimes;Z:$runtimes/Library/bin;Z:$runtimes/Library/lib/jvm/bin"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# Under Wine, Python starts only with pipes as its standard streams, and Node only with files.
windows() { # PROGRAM ARGUMENT...
	local out status=0
	if [ "$1" = python.exe ]; then
		true | wine "$@" 2>&1 | cat
		return "${PIPESTATUS[1]}"
	fi
	out=$(mktemp)
	wine "$@" </dev/null >"$out" 2>&1 || status=$?
	cat "$out"
	rm "$out"
	return $status
}
export -f windows

# Checks that a program works over TLS, and that it gives advice when it has only the default socket.
connects() { # PROGRAM ARGUMENT...
	ARGUMENTS=1 "$clients/tls.sh" bash -c 'windows "$@"' - "$@"
	if WEIR_SOCKET='' windows "$@" >"$tmp/out" || ! grep -q 'use an address of the form' "$tmp/out"; then
		cat "$tmp/out" >&2
		exit 1
	fi
}

check_python() {
	cp -R "$clients"/python/{src,tests,pyproject.toml,README.md} .
	python3 -m venv backend
	backend/bin/pip install --quiet --disable-pip-version-check --target flit flit_core==4.2.0
	PYTHONPATH=flit windows python.exe -m flit_core.wheel
	PYTHONPATH=$(echo dist/*.whl)
	export PYTHONPATH
	windows python.exe -c 'import weir.log'
	connects python.exe tests/health.py
}

check_typescript() {
	cp -R "$clients"/typescript/{src,test,*.json,*.mjs,.npmrc} .
	npm ci --silent --ignore-scripts --os=win32 --cpu=x64
	# Wine's cmd.exe cannot run the batch file that npm would write for tsc.
	rm node_modules/.bin/tsc
	printf '@node node_modules/typescript/bin/tsc %%*\r\n' >node_modules/.bin/tsc.cmd
	windows cmd /c npm run pretest
	windows node.exe -e 'require("weir-client").Producer.prototype.push.name'
	connects node.exe build/test/health.js
}

check_java() {
	local package=io/github/weiragent
	cp -R "$clients"/java/{src,pom.xml} .
	mvn -q -B dependency:build-classpath -Dmdep.outputFile=classpath \
		'-Dmdep.pathSeparator=;'
	windows javac.exe -proc:none -encoding UTF-8 -d classes -cp "$(cat classpath)" src/main/java/$package/*.java \
		src/test/java/$package/Health.java
	connects java.exe -XX:TieredStopAtLevel=1 -cp classes io.github.weiragent.Health
}

windows winecfg -v win10 # Node refuses to start on Wine's default, Windows 7
[ $# -gt 0 ] || set -- python typescript java
for language in "$@"; do
	echo "== $language under Wine"
	mkdir "$tmp/$language"
	(
		cd "$tmp/$language"
		"check_$language"
	)
done
