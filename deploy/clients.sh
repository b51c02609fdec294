#!/usr/bin/env bash
# Usage: clients.sh [LANGUAGE...]
#
# Builds the client packages into dist/clients, installs each into an empty project as a user would,
# and pushes a record with it. A language without its toolchain is skipped, or fails if CI=true.
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
dist=$root/dist/clients
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill "$pid" 2>/dev/null || true; wait; chmod -R u+w "$work"; rm -rf "$work"' EXIT
[ $# -gt 0 ] || rm -rf "$dist"
mkdir -p "$dist"

go build -o "$work/weir" ./cmd/weir
export WEIR_SOCKET=$work/data/weir.sock
"$work/weir" run --data-dir "$work/data" --admin "" 2>"$work/log" &
pid=$!
"$work/weir" health --wait 30s >/dev/null

# try LANGUAGE TOOL...: builds, installs and tests one client in its own directory.
tried=()
try() {
	local language=$1 tool
	shift
	for tool in "$@"; do
		if ! command -v "$tool" >/dev/null; then
			[ "${CI:-}" != true ] || { echo "missing: $tool" >&2; exit 1; }
			echo "skipped: $language needs $tool"
			return
		fi
	done
	mkdir -p "$work/$language" "$dist/$language"
	(cd "$work/$language" && "$language")
	tried+=("$language")
}

python() {
	python3 -m venv venv
	venv/bin/pip wheel -q --no-deps -w "$dist/python" "$root/clients/python"
	venv/bin/pip install -q --no-index --find-links "$dist/python" weir-client
	venv/bin/python -c 'import weir
with weir.Client() as client: client.push(b"from python")'
}

python_weida() {
	python3 -m venv venv
	venv/bin/pip wheel -q --no-deps -w "$dist/python_weida" "$root/clients/python-weida"
	venv/bin/pip install -q --no-compile "$dist"/python_weida/weida_client-*.whl
	venv/bin/python -c 'import weida
with weida.Listener("127.0.0.1:0", weida.Identity.generate()) as listener:
    listener.replier("/echo", lambda request: request.body)
    with weida.Requester(listener.url("/echo")) as requester: print(requester.request(b"from python_weida").body.decode())' |
		"$work/weir" push
}

typescript() {
	git -C "$root" archive HEAD clients/typescript | tar -xf -
	(cd clients/typescript && npm ci --silent --ignore-scripts && npm run --silent build &&
		npm pack --silent --ignore-scripts --pack-destination "$dist/typescript" >/dev/null)
	mkdir app
	cd app
	npm init -y >/dev/null
	npm install --silent "$dist"/typescript/weir-client-*.tgz
	node --input-type=module -e 'import { Client } from "weir-client";
const client = new Client(); await client.push(Buffer.from("from typescript")); await client.close();'
}

typescript_weida() {
	git -C "$root" archive HEAD clients/typescript-weida | tar -xf -
	(cd clients/typescript-weida && npm ci --silent --ignore-scripts && npm run --silent build &&
		npm pack --silent --ignore-scripts --pack-destination "$dist/typescript_weida" >/dev/null)
	go build -C "$root" -o "$PWD/weida" ./cmd/weida
	mkdir app
	cd app
	npm init -y >/dev/null
	npm install --silent "$dist"/typescript_weida/weida-client-*.tgz
	node --input-type=module -e 'import { spawn } from "node:child_process"; import { once } from "node:events";
import { connect } from "weida-client";
const server = spawn("../weida", ["serve", "--echo", "--identity", "key", "web://127.0.0.1:0/echo"]);
process.on("exit", () => server.kill());
const client = await connect(/web:\S+/.exec(await once(server.stderr, "data"))[0]);
console.log((await client.request("from typescript_weida")).text()); process.exit();' | "$work/weir" push
}

java() {
	git -C "$root" archive HEAD clients/java | tar -xf -
	mvn -q -B -f clients/java/pom.xml deploy -DskipTests "-DaltDeploymentRepository=dist::file://$dist/java"
	mkdir -p app/src/main/java
	cat >app/src/main/java/App.java <<-'JAVA'
		import io.github.weiragent.Client;

		public class App {
			public static void main(String[] args) throws Exception {
				try (Client client = new Client()) {
					client.push("from java".getBytes());
				}
			}
		}
	JAVA
	version=$(sed -n 's:^	<version>\(.*\)</version>:\1:p' clients/java/pom.xml)
	cat >app/pom.xml <<-POM
		<project xmlns="http://maven.apache.org/POM/4.0.0">
			<modelVersion>4.0.0</modelVersion>
			<groupId>app</groupId><artifactId>app</artifactId><version>1</version>
			<properties><maven.compiler.release>25</maven.compiler.release></properties>
			<repositories><repository><id>dist</id><url>file://$dist/java</url></repository></repositories>
			<dependencies><dependency>
				<groupId>io.github.weir-agent</groupId><artifactId>weir-client</artifactId><version>$version</version>
			</dependency></dependencies>
		</project>
	POM
	local kept=$HOME/.m2/repository/io/github/weir-agent
	rm -rf "$kept" # cached from an earlier build
	mvn -q -B -f app/pom.xml compile dependency:build-classpath -Dmdep.outputFile="$PWD/classpath"
	command java -cp "app/target/classes:$(cat classpath)" App
	rm -rf "$kept"
}

rust() {
	git -C "$root" archive HEAD clients/rust | tar -xf -
	cargo package --quiet --no-verify --allow-dirty --manifest-path clients/rust/Cargo.toml
	cp clients/rust/target/package/*.crate "$dist/rust/"
	tar -xf "$dist"/rust/weir-client-*.crate
	cargo init --quiet --vcs none --name app app
	cd app
	cargo add --quiet --path ../weir-client-*/
	cat >src/main.rs <<-'RUST'
		fn main() {
		    weir::Client::new(weir::default_path()).push(weir::Durability::Durable, b"from rust").unwrap();
		}
	RUST
	cargo run --quiet
}

# Lays out a directory as a Go module proxy.
go_module() {
	local module=github.com/weir-agent/weir versions version
	version=$("$work/weir" version --json | sed 's/.*"version":"\([^"]*\)".*/\1/')
	versions=$dist/go_module/$module/@v
	mkdir -p "$versions"
	echo "$version" >"$versions/list"
	printf '{"Version":"%s"}\n' "$version" >"$versions/$version.info"
	git -C "$root" show HEAD:go.mod >"$versions/$version.mod"
	# Exclude nested modules, as a real proxy does.
	git -C "$root" archive --format=zip --prefix="$module@$version/" -o "$versions/$version.zip" HEAD . \
		$(git -C "$root" ls-files '*/go.mod' | sed 's:^\(.*\)/go.mod$:\:(exclude)\1:')
	go mod init app 2>/dev/null
	export GOPROXY="file://$dist/go_module,$(go env GOPROXY)" GONOSUMDB=$module GOFLAGS=-modcacherw GOMODCACHE=$PWD/cache
	go get "$module/clients/go@$version" 2>/dev/null
	cat >main.go <<-'GO'
		package main

		import (
			"context"
			"log"
			"os"

			weir "github.com/weir-agent/weir/clients/go"
		)

		func main() {
			c := weir.New(weir.Options{Path: os.Getenv("WEIR_SOCKET")})
			defer c.Close()
			if err := c.Push(context.Background(), weir.Durable, []byte("from go_module")); err != nil {
				log.Fatal(err)
			}
		}
	GO
	go run .
}

[ $# -gt 0 ] || set -- python python_weida typescript typescript_weida java rust go_module
for language in "$@"; do
	case $language in
	python | python_weida) try "$language" python3 ;;
	typescript | typescript_weida) try "$language" node npm ;;
	java) try java java mvn ;;
	rust) try rust cargo ;;
	go_module) try go_module go ;;
	*) echo "unknown language: $language" >&2; exit 2 ;;
	esac
done

"$work/weir" drain wait --admin-socket "$work/data/admin.sock" >/dev/null
for language in ${tried[@]+"${tried[@]}"}; do
	grep -q "from $language" "$work/data/delivered.jsonl" || { echo "$language: its record did not arrive" >&2; exit 1; }
done
echo "installed from dist/clients and used: ${tried[*]:-nothing}"
