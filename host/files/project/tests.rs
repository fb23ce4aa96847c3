use std::fs;
use std::os::unix::fs::symlink;

use compute_sandbox::process::Question;
use proptest::prelude::*;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::{GuestDirectory, Project, ProjectReader, SecretGrants};
use crate::TreeFilter;

/// The name and the content of each file that no guest may learn of.
const WITHHELD: &str = "withheld";

const NAMES: &str =
    "(d|f|up|out|pipe|\\.git|\\.env|gone|node|state|sdk|withheld|\\.\\.|\\.|\\.ENV|f\\x00|f{300}|)";

fn hostile_question() -> impl Strategy<Value = Question> {
    let kinds = [Question::Entry, Question::Listing, Question::Attributes, Question::Content];
    let path = prop::collection::vec(NAMES, 0..4).prop_map(|names| names.join("/"));
    (prop::sample::select(kinds.to_vec()), path).prop_map(|(kind, path)| kind(path))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    /// A worker that has escaped its guest may ask anything, in any order.
    #[test]
    fn no_question_reaches_beyond_the_grants(
        questions in prop::collection::vec(hostile_question(), 500),
    ) {
        let top = tempfile::tempdir().unwrap();
        let path = |name: &str| top.path().join(name);
        for directory in ["p/d", "p/.git", "p/gone", "outside", "sdk"] {
            fs::create_dir_all(path(directory)).unwrap();
        }
        for name in ["withheld", "outside/withheld", "outside/f", "p/.git/withheld", "p/gone/withheld", "p/.env"] {
            fs::write(path(name), WITHHELD).unwrap();
        }
        fs::write(path("p/.gitignore"), ".env").unwrap();
        for directory in ["p", "p/d", "sdk"].map(path) {
            fs::write(directory.join("f"), "given").unwrap();
            symlink("..", directory.join("up")).unwrap();
            symlink(path("outside"), directory.join("out")).unwrap();
            mknodat(CWD, directory.join("pipe"), FileType::Fifo, Mode::RWXU, 0).unwrap();
        }
        let directory = |host, guest| format!("{}::{guest}", path(host).display()).into();
        let directories = [directory("p", "."), directory("sdk", "/d/sdk::ro")];
        let directories = directories.map(|it| GuestDirectory::parse(it).unwrap());
        let project = Project::open(&directories, &TreeFilter::new(vec!["gone".into()], None));
        let grants = SecretGrants::of_option(&[]).unwrap();
        let mut reader = ProjectReader::new(project.unwrap(), grants);
        for question in &questions {
            if let Ok(answer) = reader.answer(question) {
                prop_assert!(!String::from_utf8_lossy(&answer).contains(WITHHELD), "{question:?}");
                let is_found = matches!(question, Question::Entry(_)) && *answer != *b"null";
                prop_assert!(!is_found || !question.path().unwrap().contains(WITHHELD));
            }
        }
        let given = reader.answer(&Question::Content("d/sdk/f".into())).unwrap();
        prop_assert_eq!(&*given, b"given");
    }
}
