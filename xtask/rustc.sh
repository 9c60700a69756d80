#!/usr/bin/env bash
# Compiles a crate of the workspace for the tests. Cargo runs it with the path of rustc and its arguments,
# because a profile can neither pass these options nor tell a library from its tests.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_nexus-node.
shopt -s extglob
lint=clippy-driver
case " $* " in
  *" --crate-type proc-macro "*) ;;
  *" --crate-type lib "*)
    # A library that has unit tests is linted when they are compiled.
    grep -q '^test = false' "$CARGO_MANIFEST_PATH" || lint=
    # Inlining only the smallest functions nearly halves the run time, at a fraction of the cost of
    # opt-level 1. It needs the whole crate in one unit, which would defeat an incremental build.
    case " $* " in
      *" opt-level="* | *" incremental="*) ;;
      # Tests spend too little time in these large crates to repay it.
      *" nexus_driver_"@(azure|gcs|redis|s3|sql)" "*) ;;
      *) set -- "$@" -Ccodegen-units=1 -Cllvm-args=-inline-threshold=50 \
        '-Cpasses=function(sroa,simplifycfg),cgscc(inline,function(sroa,instsimplify,simplifycfg)),globaldce' ;;
    esac ;;
  # A position-independent node applies a million relocations at each start.
  *) set -- "$@" -Crelocation-model=static ;;
esac
# With full RELRO, every call between crates is an indirect one.
exec $lint "$@" -Crelro-level=partial
