//! The comparisons that a worker does not make: with scripts, and with other seeds and times. They
//! run on the kept inputs, which cover the code, and on the files of the corpus. Without a script,
//! only an input that has read random bytes or a clock needs them.

use std::collections::HashSet;

use compute_compare::{ComparedInput, Comparison, ScreeningOptions, content_digits};
use compute_files::inputs::InputFile;

use crate::cause::FindingKind;
use crate::corpus::SearchCorpus;
use crate::messages::{INPUT_BYTES_MAX, NumberedInput};
use crate::report::SearchReport;

impl SearchReport {
    /// Adds a finding for each symptom and each dependence. Of the corpus, the earlier `findings`
    /// come first, so that they stay the examples.
    pub(crate) fn screen(
        &mut self,
        comparison: &mut Comparison<'_>,
        corpus: &SearchCorpus<'_>,
        findings: Vec<&ComparedInput>,
        files: Vec<&ComparedInput>,
        options: &ScreeningOptions<'_>,
    ) -> anyhow::Result<()> {
        let has_script = comparison.guests.iter().any(|guest| guest.is_script);
        // Triage has not asked the script. That may reject a shrunk finding and accept a longer
        // one; and against a script, an accepted finding stands for no other input.
        let repeats = comparison.rules.ignores_rejected && comparison.guests[0].is_script
            || has_script && !options.accepted.is_empty();
        let repeated = self.findings.extract_if(.., |_| repeats);
        let mut made: Vec<_> =
            repeated.map(|it| NumberedInput { number: it.found_at, bytes: it.bytes }).collect();
        // A file's time shows the time too, so a comparison also varies its costliest answer.
        let gas_max = corpus.answer_gas_max();
        made.extend(corpus.shortest_first(|kept| {
            let is_needed = has_script || kept.reads_hidden || kept.gas == gas_max;
            repeats || is_needed && !kept.is_suspect()
        }));
        let made = made.into_iter().map(|NumberedInput { number, bytes }| {
            (number, ComparedInput::of_bytes(InputFile::regular(&self.file_name(&bytes)), &bytes))
        });
        let of_file = |file: &ComparedInput| (0, file.clone());
        let mut numbers = Vec::new();
        let mut inputs = Vec::new();
        let mut contents = HashSet::new();
        for (number, input) in
            findings.into_iter().map(of_file).chain(made).chain(files.into_iter().map(of_file))
        {
            if contents.insert(content_digits(&input.read(INPUT_BYTES_MAX)?)) {
                numbers.push(number);
                inputs.push(input);
            }
        }

        let seeds = std::mem::replace(&mut comparison.inputs, inputs);
        let screening = comparison.screen(options);
        comparison.inputs = seeds;
        let screening = screening?;
        self.on_scripts = has_script.then_some(screening.inputs as u64);
        for example in screening.examples {
            let kind = example.class.map_or(FindingKind::Dependence, FindingKind::of);
            let input = NumberedInput { number: numbers[example.index], bytes: example.bytes };
            self.add_finding(kind, input, example.inputs, None);
        }
        Ok(())
    }
}
