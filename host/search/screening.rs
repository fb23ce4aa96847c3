//! The last step of a search: the ordinary comparison runs the kept inputs, which cover the code,
//! and all files of the corpus. It has the scripts, and it varies the open choices.

use std::collections::HashSet;

use compute_compare::{ComparedInput, Comparison, ScreeningOptions, content_digits};
use compute_files::inputs::InputFile;

use crate::campaign::SearchCampaign;
use crate::cause::FindingKind;
use crate::messages::{INPUT_BYTES_MAX, NumberedInput};
use crate::report::FindingPlace;

struct ScreenedFile {
    number: u64,
    input: ComparedInput,
}

impl SearchCampaign<'_> {
    /// Adds a finding for each symptom and each dependence. Of the corpus, the earlier `findings`
    /// come first, so that they stay the examples.
    pub(crate) fn screen(
        &mut self,
        comparison: &mut Comparison<'_>,
        findings: Vec<&ComparedInput>,
        files: Vec<&ComparedInput>,
        options: &ScreeningOptions<'_>,
    ) -> anyhow::Result<()> {
        let has_script = comparison.guests.iter().any(|guest| guest.is_script);
        // Triage has not asked the script. That may reject a shrunk finding and accept a longer
        // one; and against a script, an accepted finding stands for no other input.
        let repeats = comparison.rules.ignores_rejected && comparison.guests[0].is_script
            || has_script && !options.accepted.is_empty();
        let repeated = self.report.findings.extract_if(.., |_| repeats);
        let mut made: Vec<_> =
            repeated.map(|it| NumberedInput { number: it.found_at, bytes: it.bytes }).collect();
        made.extend(
            self.corpus.shortest_first(|it| !it.is_suspect() || repeats && !it.is_stopped()),
        );
        let made = made.into_iter().map(|NumberedInput { number, bytes }| {
            let file = InputFile::regular(&self.report.file_name(&bytes));
            ScreenedFile { number, input: ComparedInput::of_bytes(file, &bytes) }
        });
        let of_file = |file: &ComparedInput| ScreenedFile { number: 0, input: file.clone() };
        let mut all = Vec::new();
        let mut contents = HashSet::new();
        for file in
            findings.into_iter().map(of_file).chain(made).chain(files.into_iter().map(of_file))
        {
            if contents.insert(content_digits(&file.input.read(INPUT_BYTES_MAX)?)) {
                all.push(file);
            }
        }

        let inputs = all.iter().map(|file| file.input.clone()).collect();
        let seeds = std::mem::replace(&mut comparison.inputs, inputs);
        let screening = comparison.screen(options);
        comparison.inputs = seeds;
        let screening = screening?;
        self.report.on_scripts = has_script.then_some(screening.inputs as u64);
        for example in screening.examples {
            let kind = example.class.map_or(FindingKind::Dependence, FindingKind::of);
            let input = NumberedInput { number: all[example.index].number, bytes: example.bytes };
            self.report.add_finding(kind, input, example.inputs, FindingPlace::default());
        }
        Ok(())
    }
}
