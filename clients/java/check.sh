#!/usr/bin/env bash
# needs: java javac mvn
# Builds and tests the Java client: conformance vectors, a misbehaving server, and daemon kills.
set -euo pipefail
cd "$(dirname "$0")"
export WEIR_BIN="${WEIR_BIN:-$PWD/../../bin/weir}"
# These programs end before the optimizing compiler pays off.
quick=-XX:TieredStopAtLevel=1
export MAVEN_OPTS="${MAVEN_OPTS:-} $quick -XX:+UseSerialGC"

mvn -q -B test-compile dependency:build-classpath -Dmdep.outputFile=target/classpath
if [ -n "${WEIR_CONFORMANCE:-}" ]; then
	conformance=("$WEIR_CONFORMANCE")
else
	conformance=(go run ../../conformance/cmd/conformance)
fi
echo "conformance vectors, Java:"
"${conformance[@]}" run -strict -- java -cp target/classes:target/test-classes io.github.weiragent.CodecLines
mvn -B -ntp -DargLine=$quick package | sed -En '/^(\[INFO\] Tests run|\[ERROR\]|\[WARNING\]|ledger|one at|\[INFO\] BUILD)/p'
driver=(java "$quick" -cp "target/classes:target/test-classes:$(cat target/classpath)" io.github.weiragent.Driver)
"${conformance[@]}" client -- "${driver[@]}" logback
"${conformance[@]}" client -run '^log/(exit|fatal|reconfigure|no-daemon)$' -- "${driver[@]}" log4j
../foreign.sh java -cp target/classes:target/test-classes io.github.weiragent.Health
ARGUMENTS=1 ../tls.sh java "$quick" -cp target/classes:target/test-classes io.github.weiragent.Health
