//! Price board, as its owner uses it.

use std::fs::OpenOptions;

use crate::support::{Ran, TestNode, Workplace};

const BOARD: &str = "node-data/price_board.bin";

fn price(here: &Workplace, line: &str) -> Ran {
    here.run(&format!("compute price {line}"))
}

/// Records five offers by three providers, the minimum for bands.
fn offered(lane: &str) -> Workplace {
    let here = Workplace::new();
    for (units, provider) in
        [(118, "anna"), (120, "bob"), (125, "carol"), (120, "anna"), (131, "bob")]
    {
        price(&here, &format!("offer {units} --provider {provider} --lane {lane}")).output();
    }
    here
}

#[test]
fn offers_are_stored_between_commands() {
    let here = Workplace::new();
    price(&here, "offer 120 --lane transcode").is(
        0,
        "120 by local in `transcode`; offers there: 1, by 1 provider\n",
        "",
    );
    let recorded = &price(&here, "offer 7 --provider anna --json").json()[0];
    assert_eq!(
        (recorded["answer"].as_str(), recorded["price"].as_u64()),
        (Some("recorded"), Some(7))
    );
    assert_eq!(
        (&recorded["lane"], &recorded["samples"], &recorded["providers"]),
        (&"all".into(), &2.into(), &2.into())
    );
    let history = price(&here, "history").output();
    let lines: Vec<Vec<&str>> =
        history.lines().map(|line| line.split_whitespace().skip(1).collect()).collect();
    assert_eq!(lines, [["120", "local"], ["7", "anna"]]);
    assert_eq!(price(&here, "history --last 1 --json").json()[0]["provider"], "anna");
    assert_eq!(price(&here, "history --lane inference").output(), "");
}

#[test]
fn a_file_of_offers_is_recorded_as_a_whole() {
    let here = Workplace::new();
    here.file("may.csv", "price,provider\n120,anna\n125,\n");
    price(&here, "offer --file may.csv --lane transcode --provider bob").is(
        0,
        "120 by anna in `transcode`; offers there: 1, by 1 provider\n\
         125 by bob in `transcode`; offers there: 2, by 2 providers\n",
        "",
    );
    here.file("wrong.json", "{\"price\":1}\n{\"price\":1.5}\n");
    let wrong = price(&here, "offer --file wrong.json");
    assert_eq!((wrong.code, &*wrong.stdout), (2, ""));
    assert!(wrong.stderr.contains("no offer of `wrong.json` is recorded: line 2"), "{wrong:?}");
    assert_eq!(price(&here, "history").output().lines().count(), 2);
    let node = TestNode::start_in(&here);
    here.file("more.json", "[{\"price\":7},{\"price\":8,\"lane\":\"inference\"}]");
    let recorded = price(&here, "offer --file more.json --json").json();
    assert_eq!((&recorded[0]["lane"], &recorded[1]["lane"]), (&"all".into(), &"inference".into()));
    assert_eq!(node.get("/v1/prices/bands").json()["samples"], 4);
    for line in ["offer", "offer 5 --file may.csv", "offer --file none.csv"] {
        assert_eq!(price(&here, line).code, 2, "{line}");
    }
}

#[test]
fn a_list_of_a_spreadsheet_is_read_or_asked_about() {
    let here = Workplace::new();
    let saved = "\u{feff}Angebote\r\n\r\nDatum;Price (EUR);Lane;Provider\r\n\
        1.5.2026;\"1.350,00 €\";TRANSCODE;Anna\r\n;120,00 €;Transcode;Bob\r\n";
    here.file("may.csv", saved);
    price(&here, "offer --file may.csv").is(
        0,
        "1350 by anna in `transcode`; offers there: 1, by 1 provider\n\
         120 by bob in `transcode`; offers there: 2, by 2 providers\n",
        "note: columns that are not used: `Datum`\n",
    );
    here.file("june.csv", "price,lane\n\"1,350\",transcode\n");
    let error = "error: no offer of `june.csv` is recorded: line 2: \"1,350\": it can mean 1350 or a \
        fraction; write 1350, without a mark between thousands\n";
    price(&here, "offer --file june.csv").is(2, "", error);
    here.file("june.csv", "price,lane\n1350,transcode\n");
    assert_eq!(price(&here, "offer --file june.csv").code, 0, "the remedy");
}

#[test]
fn bands_show_the_number_of_offers_and_providers() {
    let here = offered("inference");
    let bands = price(&here, "bands --lane inference --quantile p99.9 --quantile 0.1").output();
    let lines: Vec<&str> = bands.lines().collect();
    assert_eq!(lines[0], "inference: 5 offers by 3 providers");
    assert!(
        lines[1].starts_with("made ") && lines[1].ends_with(" ago, the last 100 count"),
        "{bands}"
    );
    let table: Vec<Vec<&str>> =
        lines[2..].iter().map(|line| line.split_whitespace().collect()).collect();
    let expected: [&[&str]; 5] = [
        &["p25", "120"],
        &["median", "120"],
        &["p75", "125"],
        &["p99.9", "131", "(16372/125)"],
        &["p10", "119", "(594/5)"],
    ];
    assert_eq!(table, expected);
    let json = &price(&here, "bands --json --quantile p99.9").json()[0];
    assert_eq!(
        (&json["lane"], &json["samples"], &json["insufficient"]),
        (&"all".into(), &5.into(), &false.into())
    );
    assert_eq!(
        (&json["others"][0]["price"], &json["others"][0]["exact"]),
        (&131.into(), &"16372/125".into())
    );
}

#[test]
fn too_few_offers_give_no_bands() {
    let here = Workplace::new();
    price(&here, "offer 5").output();
    let why = "1 offer by 1 provider; at least 5 offers by 3 providers are needed";
    let ran = price(&here, "bands");
    assert_eq!((ran.code, ran.stdout.lines().next()), (1, Some(&*format!("all: {why}"))));
    price(&here, "suggest --backlog 3").is(
        1,
        &format!("no price can be suggested for the lane `all`: {why}\n"),
        "",
    );
    let ran = price(&here, "bands --lane transcode --json");
    assert_eq!(
        (ran.code, &ran.json()[0]["insufficient"], &ran.json()[0]["median"]),
        (1, &true.into(), &().into())
    );
}

#[test]
fn a_suggested_price_shows_its_calculation() {
    let here = offered("transcode");
    let median = "the median of 5 offers by 3 providers, which is 120, times 1 +";
    price(&here, "suggest --lane transcode --backlog 40").is(
        0,
        &format!("168: {median} 40/100 for a backlog of 40\n"),
        "",
    );
    let json = &price(&here, "suggest --backlog 4000000 --json").json()[0];
    assert_eq!((&json["price"], &json["clamped_by"]), (&500.into(), &"four_times_p75".into()));
}

#[test]
fn an_invalid_offer_is_refused_with_the_rule() {
    let here = Workplace::new();
    let module = "0".repeat(64);
    for (line, rule) in [
        ("offer 0", "a price is a whole number of units from 1 to 9007199254740991"),
        ("offer 1.5", "a price is a whole number of units from 1 to 9007199254740991"),
        ("offer 9007199254740992", "from 1 to 9007199254740991"),
        ("offer 1 --lane word-count", "`transcode`, `inference`, or a module's digest of 64"),
        ("offer 1 --provider Anna", "begins with a letter or a digit"),
        ("bands --quantile 1.5", "from `0` to `1` with up to 9 decimals"),
        ("suggest", "--backlog <N>"),
        ("suggest --backlog 4294967296", "must be from 0 to 4294967295"),
        ("history --plot --json", "cannot be used with"),
    ] {
        let ran = price(&here, line);
        assert!(
            ran.code == 2 && ran.stdout.is_empty() && ran.stderr.contains(rule),
            "{line}: {ran:?}"
        );
    }
    assert!(!here.path("node-data").exists(), "a refused command created the data directory");
    price(&here, &format!("offer 1 --lane {module}")).output();
    let many = " --quantile p1".repeat(65);
    price(&here, &format!("bands {many}")).is(
        2,
        "",
        "error: 65 quantiles are too many for one request; request at most 64\n",
    );
}

#[test]
fn a_plot_can_be_piped() {
    let here = offered("all");
    let plot = price(&here, "history --plot").output();
    let lines: Vec<&str> = plot.lines().collect();
    assert_eq!(lines.len(), 13, "{plot}");
    assert!(lines[0].starts_with("131 ") && lines[11].starts_with("118 "), "{plot}");
    assert!(
        lines.iter().all(|line| line.chars().count() <= 80) && !plot.contains('\x1b'),
        "{plot}"
    );
    price(&here, "history --plot --lane inference").is(
        0,
        "",
        "note: no offers count in the lane `inference`; there is nothing to plot\n",
    );
}

#[test]
fn a_damaged_price_board_is_moved_aside_and_reported() {
    let here = offered("all");
    let path = here.path(BOARD);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&path, &bytes).unwrap();
    let ran = price(&here, "offer 9");
    assert_eq!(
        (ran.code, &*ran.stdout),
        (0, "9 by local in `all`; offers there: 1, by 1 provider\n")
    );
    let warning = "warning: the price board starts empty: `node-data/price_board.bin` is damaged: \
    its checksum does not match its content; it was moved to `node-data/price_board.damaged-1`\n";
    assert_eq!(ran.stderr, warning);
    assert_eq!(std::fs::read(here.path("node-data/price_board.damaged-1")).unwrap(), bytes);
    price(&here, "history --json").output();
    // A directory instead of a file, and ten gigabytes of zeros.
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    assert!(price(&here, "offer 9").stderr.contains("is damaged: it is not a regular file"));
    OpenOptions::new().write(true).open(&path).unwrap().set_len(10 << 30).unwrap();
    assert!(price(&here, "offer 9").stderr.contains("it has 10737418240 bytes"));
    assert_eq!(price(&here, "history --json").json().len(), 1);
}

#[test]
fn the_config_sets_the_window_and_the_file() {
    let here = Workplace::new();
    let set = |text: &str| here.config(format!("[prices]\n{text}\n"));
    set("window = 2\nfile = \"prices/board.bin\"");
    (1..=3).for_each(|units| drop(price(&here, &format!("offer {units}")).output()));
    let prices = |here: &Workplace| -> Vec<u64> {
        price(here, "history --json")
            .json()
            .iter()
            .map(|offer| offer["price"].as_u64().unwrap())
            .collect()
    };
    assert_eq!(prices(&here), [2, 3]);
    assert!(here.path("node-data/prices/board.bin").exists() && !here.path(BOARD).exists());
    set("window = 1\nfile = \"prices/board.bin\"");
    assert_eq!(prices(&here), [3], "offers in the smaller window");
    set("window = 0");
    let error =
        "error: node-data/config.toml:2: `prices.window` is 0; it must be from 1 to 100000\n";
    price(&here, "history").is(2, "", error);
    set("file = \"state/lock\"");
    let error = "error: node-data/config.toml:2: `prices.file` is `state/lock`; its name must end \
    in `.bin`\n";
    price(&here, "history").is(2, "", error);
}

#[test]
fn an_offer_that_cannot_be_saved_is_an_error() {
    let here = Workplace::new();
    here.config("[prices]\nfile = \"state/lock/board.bin\"\n");
    let ran = price(&here, "offer 5");
    let error = "error: cannot save the price board to `node-data/state/lock/board.journal`: ";
    assert!(ran.code == 2 && ran.stdout.is_empty() && ran.stderr.contains(error), "{ran:?}");
    assert!(ran.stderr.contains("warning: the price board starts empty: "), "{ran:?}");
    assert!(ran.stderr.contains("board.journal` may be lost: "), "{ran:?}");
    assert!(here.path("node-data/state/lock").is_file());
}

/// Commands take turns, so that no offer is lost.
#[test]
fn concurrent_offers_are_all_recorded() {
    let here = Workplace::new();
    price(&here, "offer 1").output();
    std::thread::scope(|scope| {
        for provider in 0..8 {
            let here = &here;
            scope.spawn(move || {
                for n in 0..4 {
                    assert_eq!(price(here, &format!("offer 5 --provider p{provider}-{n}")).code, 0);
                }
            });
        }
    });
    assert_eq!(price(&here, "history --json").json().len(), 33);
}
