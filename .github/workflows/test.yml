# Runs .ci/run. This workflow passes actionlint, but has not run on GitHub.
name: test
on: [push, pull_request]
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        debian: [bookworm, trixie]
    container:
      image: debian:${{ matrix.debian }}
      # The tests mount filesystems, and use namespaces and loop devices.
      options: --privileged --init --volume /dev:/dev
    steps:
      - run: apt-get -qq update && apt-get -qq install -y git ca-certificates
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - run: git config --global safe.directory "$PWD" && .ci/run
