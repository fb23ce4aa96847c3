use super::*;
use crate::Settings;
use crate::key::{NodeKey, Signer};
use crate::store::tests::Random;

const NOW_MS: u64 = 1_800_000_000_000;

/// Sends random files in groups of `size`, until one is refused. Returns the replies and the queue.
fn send_in_groups(seed: u64, size: usize) -> (Vec<SentBundle>, Vec<Receipt>) {
    let (state, mut random) = (tempfile::tempdir().unwrap(), Random(seed));
    let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
    let settings = Settings { pending_max: 10 + random.below(20), ..Settings::default() };
    let courier = Arc::new(Courier::open(state.path(), signer, settings, || NOW_MS).unwrap());
    let mut sent = Vec::new();
    let mut send_group = || {
        let mut group = UploadGroup::new(courier.clone());
        for _ in 0..size {
            let name = Some(random.below(12)).filter(|number| *number > 0);
            let name = name.map(|number| number.to_string().parse().unwrap());
            let file = SentFile { again: random.below(8) == 0, ..SentFile::default() };
            let mut upload = courier.begin_send("alice".parse().unwrap(), None, None)?;
            upload.write(&[random.below(2) as u8])?;
            group.push(upload.with_file(name, file))?;
        }
        group.finish(&mut sent)
    };
    let refusal = (0..30 / size).try_for_each(|_| send_group()).err();
    assert!(matches!(refusal, None | Some(SendError::Full { .. })), "{refusal:?}");
    assert!(courier.store.check(|| false).unwrap().is_intact());
    (sent, courier.store.receipts_in(ReceiptState::Pending, None, usize::MAX).unwrap())
}

#[test]
fn a_group_gets_the_receipts_of_single_sends() {
    for seed in 1..=8 {
        assert_eq!(send_in_groups(seed, 30), send_in_groups(seed, 1), "seed {seed}");
    }
}
