//! Torn tails, checkpoints that do not fit their ledger, and wrong entries of the operator.

use super::*;
use crate::error::TransferError;

/// Returns a ledger with a deposit and `runs` charges, and the start of each charge.
fn ledger_with(shop: &Shop, runs: u64) -> (Vec<u8>, Vec<usize>) {
    let read = || fs::read(shop.directory.path().join("ledger")).unwrap();
    shop.deposit(1_000, "first");
    let starts = (1..=runs).map(|gas| (read().len(), shop.run(gas)).0).collect();
    (read(), starts)
}

#[test]
fn a_lost_sector_at_the_end_loses_only_later_charges() {
    let shop = Shop::new();
    let (whole, starts) = ledger_with(&shop, 12);
    let path = shop.directory.path().join("ledger");
    for sector in (starts[0].next_multiple_of(512)..whole.len()).step_by(512) {
        for end in [whole.len(), whole.len().min(sector + 512)] {
            let mut torn = whole.clone();
            torn[sector..end].fill(0);
            fs::write(&path, &torn).unwrap();
            RequiredFile::Ledger.confirm(shop.directory.path(), whole.len() as u64).unwrap();
            assert!(Market::open(&path).is_err(), "no crash tears a confirmed record");
            RequiredFile::Ledger.forget(shop.directory.path()).unwrap();
            Market::open(&path).unwrap();
            let kept = *starts.iter().rfind(|start| **start <= sector).unwrap();
            assert_eq!(fs::read(&path).unwrap(), whole[..kept]);
            assert_eq!(
                fs::read(path.with_extension(format!("torn-{kept}"))).unwrap(),
                torn[kept..]
            );
        }
    }
}

#[test]
fn a_lost_sector_before_a_deposit_is_damage() {
    let shop = Shop::new();
    let (_, starts) = ledger_with(&shop, 5);
    shop.deposit(5, "second");
    RequiredFile::Ledger.forget(shop.directory.path()).unwrap();
    let path = shop.directory.path().join("ledger");
    let mut damaged = fs::read(&path).unwrap();
    damaged[starts[0].next_multiple_of(512)..][..512].fill(0);
    fs::write(&path, &damaged).unwrap();
    assert!(Market::open(&path).is_err());
    assert_eq!(fs::read(&path).unwrap(), damaged);
}

#[test]
fn a_start_reads_only_what_follows_a_fitting_checkpoint() {
    let shop = Shop::new().restart(4);
    let (whole, starts) = ledger_with(&shop, 30);
    let path = shop.directory.path().join("ledger");
    let balance = shop.figures();
    let mut damaged = whole.clone();
    damaged[starts[0] + 10] ^= 1;
    let shop = shop.restart(4);
    fs::write(&path, damaged).unwrap();
    let shop = shop.restart(4);
    assert_eq!(shop.figures(), balance);
    assert!(shop.market.statement(account(), 0).is_err());

    // A backup from before the checkpoint.
    fs::write(&path, &whole[..starts[10]]).unwrap();
    assert!(Market::inspect(&path).unwrap_err().to_string().contains("lost its last entries"));
    let shop = shop.restart(4);
    assert_eq!(shop.figures().0, 1_000 - 10 * RUN_NANOS - 55);
    drop(shop.market);
    for file in fs::read_dir(path.with_extension("index")).unwrap() {
        let file = file.unwrap().path();
        if !file.ends_with("books") {
            fs::write(file, b"").unwrap();
        }
    }
    let shop = Shop::open(shop.directory);
    shop.run(3);
    assert_eq!(shop.statement(11).entries[0].kind, EntryKind::Repeat);
}

#[test]
fn an_index_of_an_earlier_version_is_built_again() {
    let mut shop = Shop::new().restart(4);
    ledger_with(&shop, 10);
    let (figures, books) = (shop.figures(), shop.directory.path().join("ledger.index/books"));
    shop = shop.restart(100);
    let saved = String::from_utf8(fs::read(&books).unwrap().split_off(32)).unwrap();
    for version in [4, 3] {
        let text = saved.replacen("\"version\":4", &format!("\"version\":{version}"), 1);
        let digest = Digest::of(text.as_bytes());
        fs::write(&books, [digest.as_bytes(), text.as_bytes()].concat()).unwrap();
        shop = shop.restart(100);
        assert_eq!((shop.figures(), books.exists()), (figures, version == 4));
    }
}

#[test]
fn each_manual_entry_can_be_reversed_once() {
    let shop = Shop::new().restart(2);
    let record = |kind, nanos, reference| {
        shop.market.transfer(kind, &account(), Money::from_nanos(nanos), reference)
    };
    let reverse = |kind, reference| shop.market.reverse(kind, &account(), reference);
    shop.deposit(1_000, "bank");
    shop.run(40);
    assert!(matches!(record(EntryKind::Refund, 51, "a"), Err(TransferError::AboveCharges { .. })));
    record(EntryKind::Refund, 50, "a").unwrap();
    assert!(record(EntryKind::Refund, 1, "b").is_err());
    record(EntryKind::Payout, 7, "a").unwrap();
    for kind in [EntryKind::Refund, EntryKind::Payout] {
        assert_eq!([reverse(kind, "a").unwrap(), reverse(kind, " a").unwrap()], [true, false]);
    }
    assert_eq!(shop.figures().0, 950);
    assert!(matches!(reverse(EntryKind::Deposit, "a"), Err(TransferError::NoSuchEntry(_))));

    reverse(EntryKind::Deposit, "bank").unwrap();
    assert_eq!(shop.figures().0, -50);
    assert!(shop.bill().is_err(), "a debt pays for nothing");
    assert!(matches!(record(EntryKind::Deposit, 1_000, "bank"), Err(TransferError::Reversed)));
    shop.deposit(100, "bank");
    record(EntryKind::Refund, 50, "c").unwrap();
    assert_eq!(shop.figures().0, 100);
    assert_eq!(problems(&[shop.statement(0)], &[]), Vec::<String>::new());
}

#[test]
fn a_later_statement_must_not_end_earlier() {
    let shop = Shop::new();
    shop.deposit(10, "first");
    let short = shop.statement(0);
    shop.deposit(100, "second");
    let long = AccountStatement { issued_unix_ms: Some(5), ..shop.statement(0) };
    let beside = |issued_unix_ms| {
        problems(&[AccountStatement { issued_unix_ms, ..short.clone() }, long.clone()], &[])
    };
    assert!([None, Some(4), Some(5)].map(beside).iter().all(Vec::is_empty));
    assert!(beside(Some(6))[0].contains("went backwards"));
}
