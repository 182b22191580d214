# Sourced after common.sh: builds and runs programs for another architecture than this machine's.
# shellcheck shell=bash

# cpu_of ARCH: prints the name that Rust, rpm and `uname -m` have for Debian's ARCH.
cpu_of() { case $1 in amd64) echo x86_64 ;; arm64) echo aarch64 ;; *) return 1 ;; esac; }

host_arch() { case $(uname -m) in x86_64) echo amd64 ;; aarch64) echo arm64 ;; *) uname -m ;; esac; }

# arch_of PROGRAM: prints the architecture in its ELF header.
arch_of() { case $(od -An -j 18 -N 2 -t u2 "$1" 2>/dev/null | tr -d ' ') in 62) echo amd64 ;; 183) echo arm64 ;; *) return 1 ;; esac; }

# unpack_debian_rust ARCH FOLDER: Debian's compiler, with the standard library for both
# architectures. apt gets lists of its own, so that the machine's architectures stay as they are.
unpack_debian_rust() (
  set -e
  work=$(mktemp -d "$2.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/lists/partial" && touch "$work/status" && cd "$work"
  apt=(-o "Dir::State::lists=$work/lists" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work"
    -o "APT::Architectures::=$(host_arch)" -o "APT::Architectures::=$1" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" update -q
  needs() { apt-cache "${apt[@]}" depends "$1" | sed -n "s/^ *Depends: \($2[0-9.-]*\)$/\1/p"; } # PACKAGE PREFIX
  library=$(needs rustc-web libstd-rust-web-)
  [ -n "$library" ] || library=$(needs libstd-rust-web-dev libstd-rust-web-)
  apt-get "${apt[@]}" download rustc-web "$library" "$(needs "$library" libllvm)" libstd-rust-web-dev "libstd-rust-web-dev:$1"
  for package in ./*.deb; do dpkg-deb -x "$package" root; done
  cat >root/rustc <<'SH'
#!/bin/sh
usr=${0%/*}/usr
LD_LIBRARY_PATH=$usr/lib/$(uname -m)-linux-gnu:$usr/lib exec "$usr/bin/rustc" --sysroot "$usr" "$@"
SH
  chmod 755 root/rustc
  root/rustc --version
  mv -T root "$2"
)

# build_on ARCH: makes static_cargo and programs work for ARCH. The toolchain's own standard library
# for it is preferred (`rustup target add`).
build_on() {
  [ "$1" != "$(host_arch)" ] || return 0
  local cpu rust=$CACHE/rust-$1
  cpu=$(cpu_of "$1")
  TRIPLE=$cpu-unknown-linux-gnu
  install_missing "$cpu-linux-gnu-gcc:gcc-${cpu/_/-}-linux-gnu" "/usr/$cpu-linux-gnu/lib/libc.a:libc6-dev-$1-cross"
  export "CARGO_TARGET_${cpu^^}_UNKNOWN_LINUX_GNU_LINKER=$cpu-linux-gnu-gcc"
  [ ! -d "$(rustc --print target-libdir --target "$TRIPLE")" ] || return 0
  if [ ! -d "$rust" ]; then
    # Debian's LLVM needs these.
    install_missing "/usr/lib/$(uname -m)-linux-gnu/"{libz3.so.4:libz3-4,libedit.so.2:libedit2,libxml2.so.2:libxml2}
    mkdir -p "$CACHE"
    export -f unpack_debian_rust host_arch
    quietly "fetching Debian's Rust for $1" bash -c 'unpack_debian_rust "$@"' - "$1" "$rust" ||
      die 98 "there is no Rust for $1: run \`rustup target add $TRIPLE\`"
  fi
  is_required_rust "$("$rust/rustc" --version | cut -d ' ' -f 2)" ||
    die 98 "Debian's Rust in $rust is older than $(required_rust): run \`rustup target add $TRIPLE\`"
  export RUSTC=$rust/rustc
}

# run_on ARCH PROGRAM ARG…: runs a static program, emulated if necessary.
run_on() {
  if [ "$1" = "$(host_arch)" ]; then
    "${@:2}"
  else
    install_missing "qemu-$(cpu_of "$1"):qemu-user"
    "qemu-$(cpu_of "$1")" "${@:2}"
  fi
}
