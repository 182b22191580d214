# A tag such as v1.2.0 builds the packages of that version. They are kept with the run, and not
# published.
name: package

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  package:
    name: ${{ matrix.arch }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, target: x86_64-unknown-linux-gnu }
          - { arch: arm64, target: aarch64-unknown-linux-gnu }
    # The script installs Debian packages, and links Debian 12's C library into the program.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: Build the .deb, the .rpm, the tarball and the image
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup target add ${{ matrix.target }}
          scripts/package --arch ${{ matrix.arch }} --version "${GITHUB_REF_NAME#v}" --output packages
      - uses: actions/upload-artifact@v4
        with:
          name: lvs-agent-${{ matrix.arch }}
          path: packages
          if-no-files-found: error
