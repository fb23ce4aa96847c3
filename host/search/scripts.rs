//! The comparison with scripts, which the search itself does not run.

use compute_compare::{ComparedInput, Comparison};
use compute_files::inputs::InputFile;

use crate::cause::FindingKind;
use crate::messages::NumberedInput;
use crate::report::SearchReport;

impl SearchReport {
    /// Compares all guests on `inputs`, and adds a finding for each symptom.
    pub(crate) fn run_scripts(
        &mut self,
        comparison: &mut Comparison<'_>,
        inputs: &[NumberedInput],
        is_interrupted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        let compared = |NumberedInput { bytes, .. }: &NumberedInput| {
            ComparedInput::of_bytes(InputFile::regular(&self.file_name("", bytes)), bytes)
        };
        let seeds =
            std::mem::replace(&mut comparison.inputs, inputs.iter().map(compared).collect());
        let screening = comparison.screen(is_interrupted);
        comparison.inputs = seeds;
        let screening = screening?;
        self.on_scripts = Some(screening.inputs as u64);
        for example in screening.examples {
            let input =
                NumberedInput { number: inputs[example.index].number, bytes: example.bytes };
            self.add_finding(FindingKind::of(example.class), input, None);
        }
        Ok(())
    }
}
