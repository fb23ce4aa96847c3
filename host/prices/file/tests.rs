use std::os::unix::fs::symlink;

use proptest::prelude::*;
use serde::Serialize;

use super::*;

const NOW_MS: u64 = 1_700_000_000_000;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/price-board-v2.bin");

fn offer(units: u64, lane: Lane, provider: &str, time_ms: u64) -> Offer {
    Offer { price: Price::new(units).unwrap(), lane, provider: provider.parse().unwrap(), time_ms }
}

/// Returns a board with offers in every kind of lane.
fn sample() -> PriceBoard {
    let mut board = PriceBoard::new(&Settings::default());
    board.record(&offer(10, Lane::Transcode, "local", NOW_MS - 5));
    board.record(&offer(Price::MAX, Lane::Module(Digest::of(b"module")), "a.b_c-d", NOW_MS - 4));
    board.record(&offer(1, Lane::All, "local", NOW_MS - 3));
    board.record(&offer(7, Lane::Inference, "9", NOW_MS));
    board
}

fn decoded(bytes: &[u8]) -> Result<PriceBoard, String> {
    decode(bytes, &Settings::default(), NOW_MS).map_err(|error| error.to_string())
}

/// Builds a file with a valid checksum around any payload.
fn framed(version: u16, payload: &impl Serialize) -> Vec<u8> {
    let payload = options().serialize(payload).unwrap();
    let mut bytes = [&MAGIC[..], &version.to_le_bytes(), &[0; 8], &payload].concat();
    bytes.extend_from_slice(Digest::in_domain(DOMAIN, &bytes).as_bytes());
    bytes
}

/// `BLESS=1` rewrites the golden file; that is a new version of the format.
#[test]
fn the_format_matches_the_golden_file() {
    let bytes = encode(&sample());
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(GOLDEN, &bytes).unwrap();
    }
    assert!(std::fs::read(GOLDEN).unwrap() == bytes, "the encoded board differs from {GOLDEN}");
    assert!(encode(&decoded(&bytes).unwrap()) == bytes);
}

#[test]
fn a_board_of_version_1_has_all_its_offers() {
    let bytes = include_bytes!(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/vectors/price-board-v1.bin"
    ));
    let former = PriceBoard { revision: sample().revision, ..decoded(bytes).unwrap() };
    assert!(encode(&former) == encode(&sample()));
}

#[test]
fn a_changed_or_truncated_file_is_refused() {
    let bytes = encode(&sample());
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(decoded(&flipped).is_err_and(|why| why.contains("damaged")), "bit {bit}");
    }
    for len in 0..bytes.len() {
        assert!(decoded(&bytes[..len]).is_err_and(|why| why.contains("damaged")), "{len} bytes");
    }
}

#[test]
fn a_torn_entry_ends_the_journal() {
    let (mut journal, mut ends) = (Vec::new(), Vec::new());
    for revision in 1..=3 {
        let lane = Lane::Module(Digest::of(b"module"));
        let entry = (revision, offer(revision, lane, "p", NOW_MS), ModuleStanding::Stored);
        append(&mut journal, &entry);
        ends.push(journal.len());
    }
    let entries = |mut journal: &[u8]| std::iter::from_fn(|| next_entry(&mut journal)).count();
    for at in 0..journal.len() {
        let whole = ends.iter().filter(|end| **end <= at).count();
        assert_eq!(entries(&journal[..at]), whole, "{at} bytes");
        let mut changed = journal.clone();
        changed[at] ^= 1;
        assert_eq!(entries(&changed), whole, "byte {at}");
    }
    assert_eq!(entries(&journal), 3);
}

#[test]
fn the_board_starts_with_any_file_at_its_path() {
    type Make<'a> = &'a dyn Fn(&Path) -> io::Result<()>;
    let cases: [(Make<'_>, &str, &str); 6] = [
        (&|path| std::fs::create_dir_all(path.join("below")), "damaged", "not a regular file"),
        (
            &|path| std::fs::File::create(path)?.set_len(10 << 30),
            "damaged",
            "it has 10737418240 bytes; a board has at most",
        ),
        (
            &|path| std::process::Command::new("mkfifo").arg(path).status().map(drop),
            "damaged",
            "not a regular file",
        ),
        (&|path| symlink(path, path), "unreadable", "cannot be read"),
        (&|path| std::fs::write(path, framed(9, &0)), "foreign_version", "has version 9"),
        (&|path| std::fs::write(path, b""), "damaged", "it does not begin like a price board"),
    ];
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("price_board.bin");
    let load = || load(&path, &Settings::default(), NOW_MS);
    assert_eq!(load().1, LoadResult::Fresh);
    for ((make, name, why), n) in cases.into_iter().zip(1..) {
        make(&path).unwrap();
        let (board, result) = load();
        let message = result.to_string();
        assert_eq!((result.name(), board.lanes.len()), (name, 0), "{message}");
        assert!(message.contains(why) && LoadResult::NAMES.contains(&name), "{message}");
        let aside = path.with_extension(format!("damaged-{n}"));
        assert!(message.ends_with(&format!("; it was moved to `{}`", aside.display())));
        assert!(aside.symlink_metadata().is_ok() && path.symlink_metadata().is_err());
    }
}

#[test]
fn a_smaller_window_holds_the_newest_offers() {
    let mut board = PriceBoard::new(&Settings { window: 50, ..Settings::default() });
    (1..=50).for_each(|n| board.record(&offer(n, Lane::Transcode, "local", NOW_MS)));
    let bytes = encode(&board);
    let prices = |window, now_ms| {
        let mut board =
            decode(&bytes, &Settings { window, ..Settings::default() }, now_ms).unwrap();
        let history = board.history(Lane::Transcode, 100, now_ms);
        history.iter().map(|offer| offer.price.units()).collect::<Vec<_>>()
    };
    assert_eq!(prices(3, NOW_MS), [48, 49, 50]);
    assert_eq!(prices(100, NOW_MS), (1..=50).collect::<Vec<_>>());
    assert!(prices(100, NOW_MS + super::super::AGE_MAX_MS + 1).is_empty());
    // The clock was set back while no process ran.
    assert_eq!(prices(3, 0), [48, 49, 50]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_board_is_loaded_unchanged(
        window in 1_u64..80,
        offers in prop::collection::vec(
            (1_u64..1_000, 0_usize..6, 0_usize..14, 0_u64..5_000_000), 0..300
        ),
    ) {
        let settings = Settings { window, ..Settings::default() };
        let mut board = PriceBoard::new(&settings);
        let mut now_ms = NOW_MS;
        let modules = [b"one", b"two", b"six"].map(|module| Lane::Module(Digest::of(module)));
        let lanes = [&[Lane::All, Lane::Transcode, Lane::Inference], &modules[..]].concat();
        for (units, lane, provider, later_ms) in offers {
            now_ms += later_ms;
            // One of them makes as many offers as eight others together.
            let provider = format!("p{}", provider.saturating_sub(4));
            board.record(&offer(units, lanes[lane], &provider, now_ms));
        }
        board.expire(now_ms);
        let bytes = encode(&board);
        prop_assert!(encode(&decode(&bytes, &settings, now_ms).unwrap()) == bytes);
    }

    /// Nobody but a forger writes such lanes, with offers in any order.
    #[test]
    fn no_payload_causes_a_panic(
        offers in prop::collection::vec((0_u64..1_000, 0_u32..3, any::<u64>()), 0..200),
        names in prop::sample::select(vec![vec!["a", "b", "c"], vec!["a"], vec!["A b"]]),
        noise in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let lanes = ["transcode", "all", "all"].map(|lane| (lane, 0_u32, &offers));
        if let Ok(mut board) = decoded(&framed(VERSION, &(7_u64, names, lanes.to_vec()))) {
            prop_assert!(board.bands(Lane::All, &[], NOW_MS).samples <= 100);
        }
        prop_assert!(decoded(&framed(VERSION, &noise)).is_err());
    }
}
