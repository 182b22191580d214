# A tag such as v1.2.0 builds the packages of that version, and publishes them as a release. One such
# as v1.2.0-rc1 gives a pre-release.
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
    container: rust:1.100-bookworm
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
          overwrite: true

  release:
    needs: package
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: lvs-agent-*
          path: artifacts
      # GitHub would turn the ~ of a pre-release into a dot, and SHA256SUMS would name missing files.
      - name: Verify the packages, and list them under the names of their downloads
        run: |
          mkdir assets
          for arch in amd64 arm64; do
            (cd "artifacts/lvs-agent-$arch" && sha256sum --check --strict SHA256SUMS)
            for file in "artifacts/lvs-agent-$arch"/lvs-agent*; do
              name=${file##*/}
              mv "$file" "assets/${name//[^A-Za-z0-9._-]/.}"
            done
          done
          cd assets
          sha256sum lvs-agent* >SHA256SUMS
      # A repeated run replaces the files, and publishes the draft that a failed upload may leave.
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tag=$GITHUB_REF_NAME
          if [[ $tag == *[-~][A-Za-z]* ]]; then prerelease=true; else prerelease=false; fi
          if gh release view "$tag" >/dev/null 2>&1; then
            gh release upload "$tag" --clobber assets/*
            gh release edit "$tag" --draft=false --prerelease=$prerelease
          else
            tree=$GITHUB_SERVER_URL/$GH_REPO/blob/$tag
            gh release create "$tag" --verify-tag --prerelease=$prerelease --title "lvs-agent ${tag#v}" \
              --notes "See the [changelog]($tree/CHANGELOG.md), and [how to install]($tree/docs/install.md)." assets/*
          fi
