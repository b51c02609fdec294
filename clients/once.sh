#!/usr/bin/env bash
# Builds the drivers of all six clients, and prints the value of -once.programs that runs them.
# Needs every client's toolchain. The path of the checkout must have no spaces.
set -euo pipefail
cd "$(dirname "$0")"
here=$PWD
out=$(cd .. && pwd)/bin/once
mkdir -p "$out"
{
	go build -o "$out/go" ../conformance/internal/godriver
	(cd typescript && npm ci --silent --ignore-scripts && npx --no-install tsc -p tsconfig.test.json)
	mvn -q -B -f java/pom.xml test-compile dependency:build-classpath -Dmdep.outputFile=target/classpath
	(cd rust && RUSTFLAGS="-D warnings" cargo build --quiet --release --example driver --all-features)
	gcc -std=c23 -O2 -D_GNU_SOURCE -Ic -o "$out/c" c/weir.c c/tests/driver.c
} >&2
classpath=$here/java/target/classes:$here/java/target/test-classes:$(cat java/target/classpath)
printf '%s once;' \
	"go=$out/go" \
	"python=env PYTHONPATH=$here/python/src python3 $here/python/tests/driver.py" \
	"typescript=node $here/typescript/build/test/driver.js" \
	"java=java -XX:TieredStopAtLevel=1 -cp $classpath io.github.weiragent.Driver" \
	"rust=$here/rust/target/release/examples/driver" \
	"c=$out/c"
