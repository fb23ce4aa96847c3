use crate::failure::Failure;
use crate::options::{Opt, Options, set};
use crate::outputs;
use crate::value::{decimal, dimensions, number, seconds};

#[derive(Debug, Default, PartialEq)]
struct Settings {
    width: u32,
    colors: u8,
    raw: bool,
}

const OPTIONS: Options<Settings> = Options(&[
    Opt::bare("a width", "such as 800", |it, text| set(&mut it.width, decimal(text, 1..)?)),
    Opt::<Settings>::value("colors", "1 to 3", |it, text| {
        set(&mut it.colors, decimal(text, 1..=3)?)
    })
    .aliases(&["colours"]),
    Opt::flag("raw", |it| it.raw = true),
]);

#[test]
fn the_last_of_repeated_options_wins() {
    let mut settings = Settings::default();
    OPTIONS.apply(&mut settings, ["colors=1", "800", " colours = 3 ", "raw", "raw="]).unwrap();
    assert_eq!(settings, Settings { width: 800, colors: 3, raw: true });
    assert!(OPTIONS.contains("colours=9") && !OPTIONS.contains("800"));
}

#[test]
fn an_invalid_option_is_a_usage_error_with_a_remedy() {
    for (options, message) in [
        ("colors=4", "invalid option `colors=4`; colors takes 1 to 3"),
        ("colors", "invalid option `colors`; colors takes 1 to 3"),
        ("raw=yes", "invalid option `raw=yes`; raw takes no value"),
        ("8=", "unknown option `8=`; the options are a width (such as 800), colors=, raw"),
        ("colors=1 colours=2", "colors is given twice; give it once"),
        ("800 600", "a width is given twice; give it once"),
    ] {
        let result = OPTIONS.apply_distinct(&mut Settings::default(), options.split(' '));
        assert_eq!(result, Err(Failure::usage(message)));
    }
}

#[test]
fn a_decimal_has_no_sign_and_no_exponent() {
    assert_eq!(decimal("12.5", ..), Some(12.5));
    for text in ["+1", "1e1"] {
        assert_eq!(decimal::<f64>(text, ..), None);
        assert!(number::<f64>(text, ..).is_some());
    }
}

#[test]
fn a_size_may_omit_one_dimension() {
    assert_eq!(dimensions("8X6", 1..=9), Some((Some(8), Some(6))));
    assert_eq!(dimensions("8x", 1..=9), Some((Some(8), None)));
    assert_eq!(dimensions("x6", 1..=9), Some((None, Some(6))));
    for text in ["8", "x", "8x0", "10x6", "1x2x3"] {
        assert_eq!(dimensions(text, 1..=9), None, "{text}");
    }
}

#[test]
fn a_time_has_units_or_colons() {
    for (text, time) in [("12.5", 12.5), ("1m30s", 90.0), ("2h", 7200.0), ("1:00:01", 3601.0)] {
        assert_eq!(seconds(text), Some(time), "{text}");
    }
    for text in ["", "-1", "1e3", "s", "1:2:3:4", "1:30s", "9000h"] {
        assert_eq!(seconds(text), None, "{text}");
    }
}

#[test]
fn an_output_starts_with_a_format_or_a_file_name() {
    let split = |argument: &str| {
        let arguments = [argument.to_string()];
        let spec = outputs::split(&arguments, &[("png", 7)], "png")?.remove(0);
        Ok((spec.file_name.map(str::to_string), spec.format, spec.options.count()))
    };
    assert_eq!(split(" PNG 1 2"), Ok((None, 7, 2)));
    assert_eq!(split("a.b.png"), Ok((Some("a.b.png".into()), 7, 0)));
    for argument in ["", "gif", ".png", "../a.png", "a\\b.png"] {
        assert!(matches!(split(argument), Err(Failure::Usage(_))), "{argument}");
    }
}

#[test]
fn a_message_is_one_line_of_limited_length() {
    assert_eq!(Failure::input("two\n  lines").to_string(), "two lines");
    assert_eq!(Failure::input("é".repeat(601)).to_string(), "é".repeat(600) + "...");
}
