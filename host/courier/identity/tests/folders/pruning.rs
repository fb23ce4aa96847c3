//! The law of `prune`, and the cost of a delivery.

use rustix::fs::inotify;

use super::*;

impl FolderModel {
    /// Returns the bytes of all increments so far.
    fn traffic(&self) -> u64 {
        self.nodes[0].tally().credited_bytes
    }

    /// Returns the bytes of the inbox and of the stored bundles. A deleted file goes to `.kept`
    /// whole, even if the store has a part of it. Bundles are compressed, so no zero counts.
    fn disk(&self) -> u64 {
        let mut files = files_in(&self.path("office/in"));
        files.retain(|path, _| !self.deletes || !path.starts_with(".kept"));
        let inbox: usize = files.values().flatten().filter(|byte| **byte != 0).count();
        inbox as u64 + self.nodes[1].tally().received_bytes
    }

    fn conflicts(&self) -> u64 {
        self.nodes[1].store.count_conflicts().unwrap()
    }
}

#[tokio::test]
async fn pruning_changes_only_the_use_of_disk() {
    for seed in seeds() {
        println!("seed {seed}");
        let [mut plain, mut pruned] = [seed; 2].map(FolderModel::new);
        let mut random = Random(!seed);
        let removes_versions = seed % 4 < 2;
        for day in 1..=12 {
            let edits = random.below(5);
            for model in [&mut plain, &mut pruned] {
                (0..edits).for_each(|_| model.edit());
                assert!(model.exchange().await, "day {day}");
                assert_eq!(model.conflicts(), 0, "day {day}");
            }
            assert!(files_in(&plain.path(COPY)) == files_in(&pruned.path(COPY)), "day {day}");
            assert!(files_in(&pruned.path("field")) == pruned.saved(), "day {day}");
            // Ids are random, and so is the length of a compressed manifest.
            assert!(pruned.traffic() <= plain.traffic() + 100 * day, "day {day}");
            assert!(pruned.disk() <= plain.disk() + 100 * day, "day {day}");
            match random.below(4) {
                0 => pruned.restart(|_| ()),
                1 => {}
                _ => pruned.prune(PruneArguments { versions: removes_versions, ..ALL }),
            }
        }
    }
}

/// The inbox has only the last version of an image, and a part for each page that has changed.
#[tokio::test]
async fn only_the_option_for_versions_removes_a_former_one() {
    let mut model = FolderModel::new(1);
    let mut image: Vec<u8> = (0..200_000).map(|_| model.random.below(256) as u8).collect();
    let mut last = 0;
    for day in 0..5 {
        image[day * 40_000] ^= 1;
        fs::write(model.path("field/image"), &image).unwrap();
        assert!(model.exchange().await);
        model.prune(ALL);
        assert!((last + 1..420_000).contains(&model.disk()), "day {day}");
        last = model.disk();
    }
    model.prune(PruneArguments { versions: true, ..ALL });
    assert!(model.disk() < 200_100);
    assert!(files_in(&model.path("field")) == model.saved());
}

/// Reads of manifests and bundles would be the cost, so the test counts their opened files.
#[tokio::test]
async fn a_delivery_reads_no_earlier_increment() {
    let mut model = FolderModel::new(1);
    let mut opened = Vec::new();
    for day in 0..40 {
        fs::write(model.path(&format!("field/{day}")), model.noise(100)).unwrap();
        if day == 10 {
            model.prune(ALL);
        }
        if day > 10 {
            let [from, to] = [day - 11, day + 100].map(|it| model.path(&format!("field/{it}")));
            fs::rename(from, to).unwrap();
        }
        let store = model.path("office/data/state/courier");
        let watch = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
        for file in ["received", "pruned"].map(|it| store.join(it)).iter().flat_map(|directory| {
            files_in(directory).into_keys().map(move |path| directory.join(path))
        }) {
            inotify::add_watch(&watch, file, inotify::WatchFlags::OPEN).unwrap();
        }
        assert!(model.exchange().await);
        opened.push(rustix::io::read(&watch, &mut [0; 1 << 16]).unwrap_or(0));
    }
    assert!(opened[12..].iter().all(|bytes| *bytes < opened[11]), "{opened:?}");
}

/// A merge during a `prune` keeps whole versions, as one of 0.6.0 did after it.
#[tokio::test]
async fn a_kept_file_is_pruned_only_if_it_is_a_former_version() {
    let mut model = FolderModel::new(1);
    let mut contents = || (0..9_000).map(|_| model.random.below(256) as u8).collect::<Vec<_>>();
    let [mut changed, photo, other_photo] = [(); 3].map(|()| contents());
    let office = model.nodes[1].clone();
    for photo in [&photo, &other_photo] {
        changed[0] ^= 1;
        for (name, content) in [("changed", &changed), ("edited", &changed), ("photo", photo)] {
            fs::write(model.path("field").join(name), content).unwrap();
        }
        std::mem::forget(office.inbox.as_ref().unwrap().pruning.try_write());
        assert!(model.exchange().await);
        fs::write(model.path(COPY).join("edited"), &photo[..9]).unwrap();
    }
    drop(office);
    model.restart(|_| ());
    let kept = || files_in(&model.path("office/in/.kept")).into_values().collect::<BTreeSet<_>>();
    assert_eq!(kept().len(), 3);
    model.prune(ALL);
    assert_eq!(kept().len(), 3);
    model.prune(PruneArguments { versions: true, ..ALL });
    assert!(kept() == [photo[..9].to_vec(), photo].into());
}
