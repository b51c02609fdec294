# Runs .ci/run, which needs root on Debian. This workflow passes actionlint, but has not run on a hosted machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # The fault tests use FUSE, loop devices and network namespaces.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the other toolchains
        run: |
          micromamba create -qy -p /opt/gcc -c conda-forge gcc_impl_linux-64=16 gxx_impl_linux-64=16 cmake=4.4
          ln -s /opt/gcc/bin/cmake /opt/gcc/bin/ctest /usr/local/bin
          # The compilers use Debian's headers and libraries.
          for pair in cc=gcc gcc=gcc c++=g++ g++=g++; do
            printf '#!/bin/sh\nexec %s --sysroot=/ "$@"\n' "/opt/gcc/bin/x86_64-conda-linux-gnu-${pair#*=}" >"/usr/local/bin/${pair%=*}"
            chmod +x "/usr/local/bin/${pair%=*}"
          done
          curl -fsS https://archive.apache.org/dist/maven/maven-3/3.10.3/binaries/apache-maven-3.10.3-bin.tar.gz | tar -xz -C /opt
          echo /opt/apache-maven-3.10.3/bin >>"$GITHUB_PATH"
          rustup component add clippy
          git config --global --add safe.directory "$PWD"
      - run: .ci/run
