#!/bin/sh
# Cargo compiles the crates of this project through this script: see .cargo/config.toml.
#
# The profile `dev` optimises the data path, and cargo would give the same level to the test programs of those crates. That takes four
# times as long to compile, and most of them are done in a moment. So only those that compute a lot are optimised.
case " $* " in
*" crates/cluster/"* | *" crates/consensus/"*) ;;
*" opt-level=1 "*" --test "*) exec "$@" -C opt-level=0 ;;
esac
exec "$@"
