use std::process::ExitCode;

fn main() -> ExitCode {
    compute_app::cli::main()
}
