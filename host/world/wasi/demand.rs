//! The questions of a process, and their price. In any other world, a call needs nothing.

use crate::abi::{HostCall, HostResult};
use crate::asset::SharedBytes;
use crate::memory::GuestMemory;
use crate::observed::{OBSERVED_MAX, Observations, Question};
use crate::world::{Inode, Need, World};

/// Gas for a new node.
pub const NODE_GAS: u64 = 256;

/// Gas for a question, and bytes of its answer for each further unit.
const QUESTION_GAS: u64 = 4_096;
const ANSWER_BYTES_PER_UNIT: u64 = 64;

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Creates the world of a process. Without a source of answers, the root tree has them.
    pub(super) fn begin_on_demand(&mut self) -> HostResult<()> {
        if self.run.answers.is_none() {
            let recorded = match &self.run.observed_tree {
                Some(tree) => Observations::of_archive(tree.bytes()),
                None => Ok(Observations::without_directories()),
            };
            let recorded = recorded.map_err(|error| self.run.refuse_root(&error))?;
            self.run.answers = Some(Box::new(recorded));
        }
        let world = World::on_demand(self.run.world_start.clone(), &self.run.assets);
        self.run.world = Some(Box::new(world));
        self.observe(Need::Top)
    }

    /// Asks for something that the world does not know yet.
    pub(super) fn observe(&mut self, need: Need<'_>) -> HostResult<()> {
        self.observe_one(need)?;
        while let Some(implied) = self.run.world().next_implied() {
            self.observe_one(Need::Listing(implied))?;
        }
        if let Need::Name(parent, name) = need {
            self.run.world().add_own_entry(parent, name);
        }
        Ok(())
    }

    /// Does the same for the node of a descriptor. The caller reports a bad one.
    pub(super) fn observe_open(
        &mut self,
        fd: u32,
        need: fn(Inode) -> Need<'static>,
    ) -> HostResult<()> {
        let inode = self.run.world().descriptor(fd).map(|it| it.inode);
        inode.map_or(Ok(()), |inode| self.observe(need(inode)))
    }

    /// Observes all that the output needs if `top` moves.
    pub(super) fn observe_whole(&mut self, top: Inode) -> HostResult<()> {
        let mut waiting = Vec::from_iter(self.run.is_on_demand().then_some(top));
        while let Some(inode) = waiting.pop() {
            self.charge_gas(NODE_GAS)?;
            self.observe(Need::Content(inode))?;
            self.observe(Need::Listing(inode))?;
            if let Ok(directory) = self.run.world().files.directory(inode) {
                waiting.extend(directory.list(0).map(|(_, entry)| entry.inode));
            }
        }
        Ok(())
    }

    fn observe_one(&mut self, need: Need<'_>) -> HostResult<()> {
        let Some(question) = self.run.world().question_for(need) else { return Ok(()) };
        let answer = self.ask(&question)?;
        let world = self.run.world();
        let before = world.observed();
        let learned = world.learn(need, answer);
        let after = world.observed();
        if learned.is_none() {
            return Err(self.run.refuse_root(&format_args!("{question:?} has an invalid answer")));
        }
        if after > OBSERVED_MAX {
            return Err(self.run.refuse_root(&format_args!("it has over {OBSERVED_MAX} entries")));
        }
        self.charge_gas((after - before) as u64 * NODE_GAS)
    }

    fn ask(&mut self, question: &Question) -> HostResult<SharedBytes> {
        self.charge_gas(QUESTION_GAS + question.path().map_or(0, str::len) as u64)?;
        self.run.gas_meter.check_interrupt()?;
        let answer = self.run.answers.as_mut().map(|source| source.answer(question));
        let Some(answer) = answer.transpose()?.flatten() else {
            return Err(self.run.refuse_root(&format_args!("{question:?} has no answer")));
        };
        self.charge_gas(answer.len() as u64 / ANSWER_BYTES_PER_UNIT)?;
        Ok(answer)
    }
}
