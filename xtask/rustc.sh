#!/usr/bin/env bash
# Compiles a crate for the tests. Cargo runs it with the path of rustc and its arguments, because a
# profile can neither pass these options nor tell a library from its tests.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_nexus-node.
shopt -s extglob
# For a crate of the workspace, cargo runs this script through itself. Cargo and build scripts also
# use it to probe the compiler, and then name no crate.
[[ $1 == "$0" || ! $CARGO_CRATE_NAME ]] && exec "$@"

# Each of these sets of LLVM passes makes faster code than the one before, and takes longer. All need
# the whole crate in one unit. The first pays for itself, because it leaves less code to generate.
shrink=('-Cpasses=function(sroa,simplifycfg),mergefunc')
inline=(-Cllvm-args=-inline-threshold=50
  '-Cpasses=function(sroa,simplifycfg),cgscc(inline,function(sroa,instsimplify,simplifycfg)),globaldce,mergefunc')
# A crate can inline a generic function only if it has its own instance.
hot=(-Zshare-generics=no -Cllvm-args=-inline-threshold=50
  '-Cpasses=function(sroa,simplifycfg),cgscc(inline,function(sroa,memcpyopt,sroa,instsimplify,simplifycfg)),globaldce,mergefunc')

case " $* " in
  *" --cap-lints "*) kind=dependency ;;
  *" --crate-type "@(lib|proc-macro)" "*) kind=library ;;
  *) kind=program ;;
esac

case $kind:$CARGO_CRATE_NAME in
  *:build_script_*) options=() ;;
  # Nexus uses little of these, and this compiles only what it uses.
  dependency:@(aws_sdk_*|azure_storage_blob|google_cloud_*|moxcms|protobuf|read_fonts|skrifa|ttf_parser|wasmprinter))
    options=(-Zhint-mostly-unused "${shrink[@]}") ;;
  dependency:@(axum*|base64|cranelift_isle|futures_util|jiff*|matchit|memchr|proc_macro2|regex_*|syn|whatlang|zlib_rs))
    options=("${inline[@]}") ;;
  library:nexus_@(cli|client|driver_memory|driver_redb|fuse_engine|ranking|server|tree)) options=("${hot[@]}") ;;
  program:nexus_@(ranking|sync)) options=("${hot[@]}") ;;
  program:nexus_@(driver_raft|driver_redb|relations)) options=("${inline[@]}") ;;
  # Tests spend too little time in these large crates to repay more.
  library:nexus_driver_@(azure|gcs|redis|s3|sql)) options=("${shrink[@]}") ;;
  library:*) options=("${inline[@]}") ;;
  *) options=("${shrink[@]}") ;;
esac
# One unit would defeat an incremental build. Macros, like build scripts, are not run by the tests.
if [[ $options && " $* " != *" "@(opt-level=|incremental=|"--crate-type proc-macro ")* ]]; then
  [[ $options == -Z* ]] && export RUSTC_BOOTSTRAP=$CARGO_CRATE_NAME
  set -- "$@" -Ccodegen-units=1 "${options[@]}"
fi

lint=clippy-driver
case $kind in
  dependency) lint= ;;
  # A library that has unit tests is linted when they are compiled.
  library) grep -q '^test = false' "$CARGO_MANIFEST_PATH" || lint= ;;
  # A position-independent node applies a million relocations at each start.
  program) set -- "$@" -Crelocation-model=static ;;
esac
# With full RELRO, every call between crates is an indirect one.
exec $lint "$@" -Crelro-level=partial
