//! Images: the time of conversions, compared with the programs that people would use instead. Each
//! row is one job, and each time the median of several runs, interleaved: of served images on one
//! thread, and of a folder on all cores.
//!
//! The programs come with the Debian packages `imagemagick`, `libvips-tools` and `libavif-bin`.
//! Those that are not installed have no figure.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use self::support::{TestNode, Workplace, precompiled_node, root};
use compute_benches::Options;
use compute_test_support as support;

/// Images of the folder.
const PHOTOGRAPHS: usize = 200;

/// A job: its name, and the arguments for the node, ImageMagick and libvips.
struct Job {
    name: &'static str,
    options: &'static str,
    magick: &'static [&'static str],
    vips: &'static [&'static str],
}

const JOBS: [Job; 3] = [
    Job {
        name: "to a JPEG of 800 pixels",
        options: "jpg+800",
        magick: &["-resize", "800", "-quality", "80", "jpg:/dev/null"],
        vips: &["--size", "800x", "-o", "/tmp/%s-bench.jpg[Q=80]"],
    },
    Job {
        name: "to a WebP of 800 pixels",
        options: "webp+800",
        magick: &["-resize", "800", "-quality", "80", "webp:/dev/null"],
        vips: &["--size", "800x", "-o", "/tmp/%s-bench.webp[Q=80]"],
    },
    Job {
        name: "to a JPEG of the same size",
        options: "jpg",
        magick: &["-quality", "80", "jpg:/dev/null"],
        vips: &["--size", "4242x", "-o", "/tmp/%s-bench.jpg[Q=80]"],
    },
];

fn main() {
    let is_test = Options::parse().is_test;
    let runs = if is_test { 1 } else { 9 };
    let node = TestNode::start();
    let original = std::fs::read(root().join("examples/images/lake.jpg")).unwrap();
    let image = convert(&node, "jpg+4242+enlarge=yes+quality=90", &original).1;
    let file = node.here.file("image.jpg", &image);
    wait_for_optimised_code(&node, &image);
    println!("An image of 12 megapixels, {} KB:\n", image.len() / 1000);
    println!("| job | node | ImageMagick | libvips | over ImageMagick | over libvips |");
    println!("|---|---|---|---|---|---|");
    for Job { name, options, magick, vips } in JOBS {
        let mut times = [vec![], vec![], vec![]];
        for _ in 0..runs {
            times[0].push(Some(convert(&node, options, &image).0));
            times[1].push(program("convert", &[file.to_str().unwrap()], magick));
            times[2].push(program("vipsthumbnail", &[file.to_str().unwrap()], vips));
        }
        let [own, magick, vips] = times.map(median);
        let ratio = |other: Option<f64>| cell(own.zip(other).map(|(own, other)| own / other), 2);
        println!(
            "| {name} | {} ms | {} ms | {} ms | {} | {} |",
            cell(own, 0),
            cell(magick, 0),
            cell(vips, 0),
            ratio(magick),
            ratio(vips)
        );
    }
    avif(&node, &original, runs);
    drop(node);
    let program = Path::new(precompiled_node());
    first_results(program, runs);
    folder(program, &image, if is_test { 2 } else { PHOTOGRAPHS }, runs.min(3));
}

/// Runs the program in a directory, and returns the time in milliseconds.
fn time_of<'a>(
    program: &Path,
    here: &Workplace,
    arguments: impl IntoIterator<Item = &'a str>,
) -> Option<f64> {
    let began = Instant::now();
    let mut command = Command::new(program);
    let ran = command.args(arguments).current_dir(here.path("")).output().unwrap();
    assert!(ran.status.success(), "{ran:?}");
    Some(began.elapsed().as_secs_f64() * 1000.0)
}

/// Measures the first command of a new user.
fn first_results(program: &Path, runs: usize) {
    let [photograph, model, input] =
        ["images/lake.jpg", "digits/digits.onnx", "digits/drawn-7.png"]
            .map(|file| root().join("examples").join(file).to_str().unwrap().to_owned());
    println!("\n| job | node |\n|---|---|");
    for (name, arguments) in [
        (
            "the first image after an installation",
            vec!["convert", &photograph, "--to", "webp 800", "--out", "web"],
        ),
        ("the first inference of a model", vec!["infer", &model, &input]),
    ] {
        let first = |_| {
            let arguments = ["compute"].iter().chain(&arguments).copied();
            time_of(program, &Workplace::new(), arguments)
        };
        println!("| {name} | {} ms |", cell(median((0..runs).map(first).collect()), 0));
    }
}

/// Compares the encoders of AVIF at the same PSNR, with `avifenc` at its default speed and at its
/// fastest.
fn avif(node: &TestNode, original: &[u8], runs: usize) {
    let [reference, own, other, read] =
        ["reference.png", "own.avif", "other.avif", "read.png"].map(|name| node.here.path(name));
    let [reference, own, other, read] =
        [&reference, &own, &other, &read].map(|path| path.to_str().unwrap());
    let image = convert(node, "png+800", original).1;
    std::fs::write(reference, &image).unwrap();
    std::fs::write(own, convert(node, "avif", &image).1).unwrap();
    let decibels = |avif: &str| {
        program("avifdec", &[avif, read], &[])?;
        let compared = Command::new("compare")
            .args(["-metric", "PSNR", reference, read, "null:"])
            .output()
            .ok()?;
        String::from_utf8_lossy(&compared.stderr).split_whitespace().next()?.parse::<f64>().ok()
    };
    println!("\n| job | node | avifenc | over avifenc |\n|---|---|---|---|");
    for speed in ["6", "10"] {
        let encode = |quantizer: &str| {
            let options = ["-j", "1", "-s", speed, "--min", quantizer, "--max", quantizer];
            program("avifenc", &options, &[reference, other])
        };
        let distance = |quantizer: &String| {
            encode(quantizer)?;
            Some((decibels(other)? - decibels(own)?).abs())
        };
        let nearest = (10..50)
            .step_by(2)
            .map(|quantizer| quantizer.to_string())
            .filter_map(|quantizer| Some((distance(&quantizer)?, quantizer)))
            .min_by(|one, other| one.0.total_cmp(&other.0));
        let mut times = [vec![], vec![]];
        for _ in 0..runs {
            times[0].push(Some(convert(node, "avif", &image).0));
            times[1].push(nearest.as_ref().and_then(|(_, quantizer)| encode(quantizer)));
        }
        print_pair(&format!("to an AVIF of 800 pixels; avifenc at speed {speed}"), times);
    }
}

/// Compares the command with `vipsthumbnail`, for a folder of different photographs.
fn folder(program: &Path, image: &[u8], photographs: usize, runs: usize) {
    let here = Workplace::new();
    let files: Vec<String> = (0..photographs)
        .map(|number| {
            // A comment after the first marker makes each file another one.
            let comment = format!("{number:04}");
            let parts = [&image[..2], b"\xff\xfe\0\x06", comment.as_bytes(), &image[2..]];
            let file = here.file(format!("photos/{comment}.jpg"), parts.concat());
            file.to_str().unwrap().to_owned()
        })
        .collect();
    let own = ["compute", "convert", "--no-cache", "--out", "own", "--to", "jpg 800"];
    let options = ["--size", "800x", "-o", "/tmp/%s-bench.jpg[Q=80]"];
    let vips: Vec<&str> = options.into_iter().chain(files.iter().map(String::as_str)).collect();
    let mut times = [vec![], vec![]];
    for _ in 0..runs {
        let arguments = own.into_iter().chain(files.iter().map(String::as_str));
        times[0].push(time_of(program, &here, arguments));
        times[1].push(program_on("vipsthumbnail", &vips, &[], None));
    }
    println!("\n| job | node | vipsthumbnail | over vipsthumbnail |\n|---|---|---|---|");
    print_pair(&format!("{photographs} photographs to JPEGs of 800 pixels"), times);
}

fn print_pair(name: &str, times: [Vec<Option<f64>>; 2]) {
    let [own, other] = times.map(median);
    let ratio = own.zip(other).map(|(own, other)| own / other);
    println!("| {name} | {} ms | {} ms | {} |", cell(own, 0), cell(other, 0), cell(ratio, 2));
}

/// Converts an image, and returns the time in milliseconds and the new image.
fn convert(node: &TestNode, to: &str, image: &[u8]) -> (f64, Vec<u8>) {
    let line = format!("POST /v1/slices?workload=image&no_cache=true&arg={to}");
    let began = Instant::now();
    let response = node.request(&line, &[("accept", "image/*")], image);
    let time = began.elapsed().as_secs_f64() * 1000.0;
    assert_eq!(response.status(), 200, "{}", response.text());
    (time, response.body)
}

/// Runs jobs until the node has compiled the converter with the optimising compiler.
fn wait_for_optimised_code(node: &TestNode, image: &[u8]) {
    loop {
        let line = "POST /v1/slices?workload=image&no_cache=true&arg=jpg+8";
        let engine = node.post(line.split_once(' ').unwrap().1, image).json()["observed"]["engine"]
            .to_string();
        if engine.contains("cranelift") {
            return;
        }
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
}

/// Returns the time of a program on one thread, in milliseconds; `None` if it is not installed or
/// fails.
fn program(name: &str, first: &[&str], more: &[&str]) -> Option<f64> {
    program_on(name, first, more, Some("1"))
}

/// Does the same with a number of threads; `None` is the program's own choice.
fn program_on(name: &str, first: &[&str], more: &[&str], threads: Option<&str>) -> Option<f64> {
    let began = Instant::now();
    let limits = ["MAGICK_THREAD_LIMIT", "VIPS_CONCURRENCY"];
    let ran = Command::new(name)
        .args(first)
        .args(more)
        .envs(limits.into_iter().filter_map(|limit| Some((limit, threads?))))
        .current_dir(Path::new("/tmp"))
        .stdout(Stdio::null())
        .status()
        .ok()?;
    ran.success().then(|| began.elapsed().as_secs_f64() * 1000.0)
}

fn median(mut times: Vec<Option<f64>>) -> Option<f64> {
    times.sort_by(|one, other| one.partial_cmp(other).unwrap());
    times[times.len() / 2]
}

fn cell(number: Option<f64>, digits: usize) -> String {
    number.map_or_else(|| "–".to_owned(), |number| format!("{number:.digits$}"))
}
