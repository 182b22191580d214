# Sourced by scripts/package: turns a program into each kind of package. The functions read its
# variables: program, about, pages, notices, version, arch, work and fast.
# shellcheck shell=bash

DOC=usr/share/doc/lvs-agent

add() { install -D -m "$1" -t "$tree/$2" "${@:3}"; } # MODE FOLDER FILE…

# stage NAME: sets $tree to a new directory with the files that all formats have.
stage() {
  local file path
  tree=$work/$1
  install -D -m 755 "$program" "$tree/usr/sbin/lvs-agent"
  while read -r file path; do install -D -m 644 "scripts/packaging/debian/$file" "$tree/$path"; done <scripts/packaging/debian/files
  add 644 $DOC docs/*.md docs/*.svg docs/*.png CHANGELOG.md
  # Here the changelog lies beside the manual's pages, not above them.
  sed -i 's|](docs/|](|g; s|](\.\./CHANGELOG|](CHANGELOG|g' "$tree/$DOC"/*.md
  add 644 $DOC/internals docs/internals/*.md
  cp -r examples "$tree/$DOC/"
  chmod -R u=rwX,go=rX "$tree/$DOC"
  add 644 usr/share/licenses/lvs-agent LICENSE
  [ -z "$notices" ] || add 644 usr/share/licenses/lvs-agent "$notices"/*
  [ -n "$pages" ] || return 0
  add 644 usr/share/man/man8 "$pages"/man/*.8*
  add 644 usr/share/man/man5 "$pages"/man/*.5*
  find "$tree/usr/share/man" -type f ! -name '*.gz' -exec gzip -9n {} +
  install -D -m 644 "$pages/completions/lvs-agent.bash" "$tree/usr/share/bash-completion/completions/lvs-agent"
  add 644 usr/share/zsh/site-functions "$pages/completions/_lvs-agent"
  add 644 usr/share/fish/vendor_completions.d "$pages/completions/lvs-agent.fish"
}

debian_copyright() {
  local where="Their notices and licences are in /$DOC/$NOTICES."
  [ -n "$notices" ] || where="This package was made from a prebuilt binary, and lacks their notices."
  cat <<TEXT
Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: lvs-agent

Files: *
Copyright: 2026 The lvs-agent authors
License: Expat or Apache-2.0

Files: usr/sbin/lvs-agent
Copyright: 2026 The lvs-agent authors
 Free Software Foundation, Inc.
 The Rust Project Developers
 The authors of the Rust crates that are linked in
License: $(binary_licenses "$notices" | sed 's/ AND / and /g; s/\bMIT\b/Expat/; s/-or-later/+/')
 The binary is static: it contains the GNU C Library, Rust's standard library and Rust crates.
 $where
 .
 On Debian systems, the GNU Lesser General Public License is in /usr/share/common-licenses/LGPL-2.1.

License: Expat
$(sed -n '/^Permission is hereby granted/,/^===/{/^===/d;p}' LICENSE | sed -e 's/^$/./' -e 's/^/ /' -e '$d')

License: Apache-2.0
 On Debian systems, the text of the Apache License is in /usr/share/common-licenses/Apache-2.0.
TEXT
}

make_deb() { # FILE
  local tree maintainer size changelog=changelog.gz compression=(-Zxz)
  stage deb
  rm -r "$tree/usr/share/licenses"
  [ -z "$notices" ] || add 644 $DOC "$notices"/*
  [ -z "$pages" ] || mv "$tree"/usr/share/zsh/{site-functions,vendor-completions}
  install -D -m 644 scripts/packaging/debian/lintian-overrides "$tree/usr/share/lintian/overrides/lvs-agent"
  add 644 DEBIAN scripts/packaging/debian/conffiles
  write_maintainer_scripts scripts/packaging/debian "$program" "$version" "$tree/DEBIAN" "$about"

  maintainer=$(sed -n 's/^Maintainer: //p' scripts/packaging/debian/control)
  [[ $version != *-* ]] || changelog=changelog.Debian.gz
  printf 'lvs-agent (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md in this directory.\n\n -- %s  %s\n' \
    "$version" "$maintainer" "$(date -R -u -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$tree/$DOC/$changelog"
  debian_copyright >"$tree/$DOC/copyright"

  (cd "$tree" && find usr -type f | LC_ALL=C sort | xargs md5sum >DEBIAN/md5sums)
  size=$(du -sk --apparent-size --exclude=DEBIAN "$tree" | cut -f 1)
  sed -e '/^#/d' -e "s|@VERSION@|$version|" -e "s|@ARCH@|$arch|" -e "s|@SIZE@|$size|" scripts/packaging/debian/control >"$tree/DEBIAN/control"
  # Debian 11 cannot unpack zstd, which is the default on Ubuntu.
  [ -z "$fast" ] || compression=(-Zgzip -z1)
  dpkg-deb --root-owner-group "${compression[@]}" --build "$tree" "$1"
}

# Prints RPM's VERSION-RELEASE. As in Debian, what follows the last hyphen numbers the packaging.
rpm_version() {
  local upstream=${version%-*}
  if [[ $version == *-* ]]; then echo "${upstream//-/_}-${version##*-}"; else echo "$version-1"; fi
}

make_rpm() { # FILE
  local tree full payload=w6.xzdio
  stage rpm
  full=$(rpm_version)
  [ -z "$fast" ] || payload=w0.gzdio
  fill_in scripts/packaging/lvs-agent.spec "$about" "$version" >"$work/lvs-agent.spec"
  rpmbuild -bb --target "$(cpu_of "$arch")-linux" --define "_topdir $work/rpmbuild" --define "_tmppath $work" --define "_dbpath $work/rpmdb" \
    --define "lvs_tree $tree" --define "lvs_version ${full%-*}" --define "lvs_release ${full##*-}" \
    --define "lvs_other_licenses $(binary_licenses "$notices")" \
    --define "lvs_payload $payload" --define "lvs_has_pages $((${#pages} > 0))" "$work/lvs-agent.spec"
  mv "$work"/rpmbuild/RPMS/*/*.rpm "$1"
}

make_tar() { # FILE
  local tree name=lvs-agent_${version}_$arch level=9
  stage "$name/files"
  # Without a package, the units belong in /etc.
  mv "$tree/usr/lib/systemd" "$tree/etc/"
  fill_in scripts/packaging/lifecycle.sh "$about" "$version" >"$work/$name/lifecycle.sh"
  sed "s/@CPU@/$(cpu_of "$arch")/" scripts/packaging/install >"$work/$name/install"
  chmod 755 "$work/$name/install"
  cp "$work/$name"/{install,lifecycle.sh} "$tree/usr/share/lvs-agent/"
  [ -z "$fast" ] || level=1
  tar -C "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner -c "$name" | gzip -n -$level >"$1"
}

make_oci() { scripts/packaging/image "$program" "$arch" "$version" "$1" ${notices:+"$notices"}; } # FILE
