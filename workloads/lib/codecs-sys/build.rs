//! Compiles the shim of each enabled codec, and links its library.

use std::env;

/// Feature, shim and library.
const CODECS: [(&str, &str, &str); 4] = [
    ("AOM_DECODER", "libaom/decoder.c", "aom"),
    ("AOM_ENCODER", "libaom/encoder.c", "aom"),
    ("OPENH264", "openh264/shim.c", "openh264"),
    ("VPX", "libvpx/shim.c", "vpx"),
];

/// The sources of FFmpeg's shim, and its libraries, each before those that it needs.
const FFMPEG_SHIM: [&str; 5] =
    ["components", "shim/context", "shim/demuxer", "shim/decoder", "shim/video"];
const FFMPEG_LIBRARIES: [&str; 5] = ["avformat", "avfilter", "avcodec", "swresample", "avutil"];

/// Lists the directories, each with `include` and `lib`, in which `build.py` has built static
/// libraries for WASI. Without it, the system's shared libraries are linked.
const PREFIXES: &str = "CODEC_PREFIXES";

fn main() {
    println!("cargo:rerun-if-env-changed={PREFIXES}");
    let prefixes = env::var_os(PREFIXES);
    let mut build = cc::Build::new();
    for prefix in prefixes.iter().flat_map(env::split_paths) {
        build.include(prefix.join("include"));
        println!("cargo:rustc-link-search=native={}", prefix.join("lib").display());
    }
    let kind = if prefixes.is_some() { "static" } else { "dylib" };
    for (feature, shim, library) in CODECS {
        if env::var_os(format!("CARGO_FEATURE_{feature}")).is_some() {
            println!("cargo:rerun-if-changed={shim}");
            build.clone().file(shim).compile(&format!("{}_shim", feature.to_lowercase()));
            println!("cargo:rustc-link-lib={kind}={library}");
        }
    }
    if env::var_os("CARGO_FEATURE_FFMPEG").is_some() {
        println!("cargo:rerun-if-changed=ffmpeg");
        // `components.c` tests these features.
        for (variable, _) in env::vars().filter(|(name, _)| name.contains("FEATURE_FFMPEG_")) {
            build.define(variable.trim_start_matches("CARGO_FEATURE_"), None);
        }
        build.files(FFMPEG_SHIM.map(|name| format!("ffmpeg/{name}.c"))).compile("ffmpeg_shim");
        for library in FFMPEG_LIBRARIES {
            println!("cargo:rustc-link-lib={kind}={library}");
        }
    }
}
