use super::*;

const NOW_MS: u64 = 1_700_000_000_000;

const BOARD: &[u8] =
    include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/vectors/price-board-v2.bin"));

/// Journal that a release left after a kill: the four offers of [`BOARD`], and three later ones.
const JOURNAL: &[u8] = include_bytes!(concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/vectors/price-journal-v1.bin"
));

fn open(directory: &Path) -> SharedBoard {
    let settings = Settings { window: 1_000, provider_share_percent: 100, ..Settings::default() };
    SharedBoard::open(directory.join("price_board.bin"), &settings, NOW_MS + 10).0
}

fn offer(board: &SharedBoard, price: u64) -> Result<(), BoardFileError> {
    let (price, provider) = (Price::new(price).unwrap(), "local".parse().unwrap());
    let lane = Lane::Module(Digest::of(b"module"));
    board.offer(vec![NewOffer { price, lane, provider }], |_| true, NOW_MS + 10).map(drop)
}

fn prices(board: &SharedBoard) -> Vec<u64> {
    let offers = board.board.lock().board.history(Lane::All, usize::MAX, NOW_MS + 10);
    offers.iter().map(|offer| offer.price.units()).collect()
}

/// Acknowledged offers survive a kill at any moment: before, during and after a save.
#[test]
fn an_acknowledged_offer_survives_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let journal = directory.path().join("price_board.journal");
    let board = open(directory.path());
    (1..=3).for_each(|price| offer(&board, price).unwrap());
    assert_eq!(prices(&open(directory.path())), [1, 2, 3]);
    let entries = std::fs::read(&journal).unwrap();
    assert!(!entries.is_empty() && board.save_if_changed().unwrap());
    assert_eq!(std::fs::read(&journal).unwrap(), b"");
    assert_eq!(prices(&open(directory.path())), [1, 2, 3]);
    // Killed before the journal was emptied.
    std::fs::write(&journal, entries).unwrap();
    let board = open(directory.path());
    assert_eq!(prices(&board), [1, 2, 3], "no offer counts twice");
    assert!(!board.save_if_changed().unwrap(), "there is no new offer");
    offer(&board, 4).unwrap();
    assert_eq!(prices(&open(directory.path())), [1, 2, 3, 4]);
}

#[test]
fn a_board_of_a_release_opens_with_its_journal() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("price_board.journal"), JOURNAL).unwrap();
    let expected = [10, Price::MAX, 1, 7, 20, 30, 40];
    assert_eq!(prices(&open(directory.path())), expected, "killed before its first save");
    std::fs::write(directory.path().join("price_board.bin"), BOARD).unwrap();
    let board = open(directory.path());
    assert_eq!(prices(&board), expected);
    assert!(board.save_if_changed().unwrap(), "offers from the journal are unsaved");
    assert_eq!(prices(&open(directory.path())), expected);
}

#[test]
fn offers_during_saves_are_all_on_disk() {
    let directory = tempfile::tempdir().unwrap();
    let board = open(directory.path());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (1..=50).for_each(|price| offer(&board, price).unwrap()));
        }
        scope.spawn(|| (0..20).all(|_| board.save_if_changed().is_ok()));
    });
    let mut found = prices(&open(directory.path()));
    found.sort_unstable();
    assert_eq!(found, (1..=50).flat_map(|price| [price; 4]).collect::<Vec<_>>());
}

#[test]
fn the_offer_after_a_failed_write_saves_the_board() {
    let directory = tempfile::tempdir().unwrap();
    let board = open(directory.path());
    offer(&board, 1).unwrap();
    let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    board.files.lock().journal = Some(full);
    let error = offer(&board, 2).unwrap_err().to_string();
    assert!(error.contains("price_board.journal`: No space left"), "{error}");
    assert_eq!(prices(&open(directory.path())), [1]);
    // The board cannot be saved either.
    let path = directory.path().join("price_board.bin");
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let error = offer(&board, 3).unwrap_err().to_string();
    assert!(error.contains("price_board.bin`") && error.contains("`prices.file`"), "{error}");
    std::fs::remove_dir(&path).unwrap();
    offer(&board, 4).unwrap();
    assert_eq!(prices(&open(directory.path())), [1, 2, 3, 4]);
}
