//! `SecondRun`: runs the guest once more, when another program has made one of its changes first.

use super::changes::{ChangesArchive, GuestChange, first_entries};
use super::host::ProcessHost;
use super::job::{ProcessJob, project_reader};
use super::options::ExecArgs;
use super::program::ProcessProgram;
use super::reads_cache::ReadsCache;
use super::save;
use compute_remote::{Session, with_silent_client};
use compute_sandbox::Outcome;

#[derive(Clone, Copy)]
pub struct SecondRun<'a> {
    pub args: &'a ExecArgs,
    pub session: &'a Session,
    pub cache: &'a ReadsCache,
    pub job: &'a ProcessJob,
    /// The host and the outcome of the first run.
    pub host: &'a ProcessHost,
    pub outcome: Outcome,
}

impl SecondRun<'_> {
    /// Runs the guest silently on the current files, and passes its changes to `plan`. Returns
    /// `None` after an interrupt, or if the guest now fails in another way.
    pub fn changes<T>(
        &self,
        plan: impl FnOnce(&[GuestChange<'_>]) -> Option<T>,
    ) -> anyhow::Result<Option<T>> {
        let modules = self.session.node.modules()?;
        let mut request = self.job.request.clone();
        request.job.guest = ProcessProgram::find(&self.job.module, &modules, self.cache)?.read()?;
        let host = self.host.with_reader(project_reader(self.args)?)?;
        let ran = with_silent_client(self.session, async |client| host.run(&client, request).await);
        let Some((mut host, answer, _)) = ran? else { return Ok(None) };
        save::keep_read_set(&host, &answer, self.session)?;
        if ![Outcome::Done, self.outcome].contains(&answer.result.outcome) {
            return Ok(None);
        }
        let result = ChangesArchive::of(&answer.result)?;
        let discarded = self.args.discarded_patterns()?;
        let last = result.last_entries(host.reader.project());
        let former = last.former_entries(&mut host.reader, &discarded)?;
        Ok(plan(&last.compare(&first_entries(&former), host.reader.project(), &discarded)?))
    }
}
