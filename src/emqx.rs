//! The program: `bin/emqx`, and under its other names `bin/emqx_ctl` and `bin/flockmq`.

#[global_allocator]
static ALLOCATOR: platform::allocator::Allocator = platform::allocator::Allocator;

fn main() -> std::process::ExitCode {
    // `tools/release.sh` writes the commit over this text in the linked program, so the optimiser must leave it in one piece.
    let build = std::hint::black_box(env!("FLOCKMQ_BUILD"));
    server::cli::main(server::run::run, build)
}
