//! `decoder_forward`: a transformer decoder over weights in the assets, as a host function.

use std::ops::Range;

use compute_decoder::{Evaluator, Graph, GraphVersion, InstructionSet, Sequence, Stop, Threads};
use compute_meter::host_call_gas;

use super::abi::{HostCall, HostResult};
use super::decoder_run::DecoderRun;
use super::digest::{Digest, Hasher};
use super::memory::GuestMemory;
use super::outcome::{Outcome, Trap};

/// The results of the function.
const WRITTEN: u32 = 0;
const OUT_OF_RANGE: u32 = 1;
const KV_CACHE_TOO_LARGE: u32 = 2;

/// The end of a run whose call breaks a rule.
const INVALID: Outcome = Outcome::Trap(Trap::Unreachable);

impl<M: GuestMemory + ?Sized> HostCall<'_, M> {
    /// Evaluates a graph for a sequence of tokens, as `docs/design/decoder.md` specifies.
    pub fn decoder_forward(
        &mut self,
        graph: u32,
        graph_len: u32,
        tokens: u32,
        count: u32,
        outputs: u32,
        dst: u32,
    ) -> HostResult<u32> {
        self.forward_graph(GraphVersion::V1, graph, graph_len, tokens, count, outputs, dst)
    }

    /// Does the same for a graph of version 2.
    pub fn decoder_forward_v2(
        &mut self,
        graph: u32,
        graph_len: u32,
        tokens: u32,
        count: u32,
        outputs: u32,
        dst: u32,
    ) -> HostResult<u32> {
        self.forward_graph(GraphVersion::V2, graph, graph_len, tokens, count, outputs, dst)
    }

    /// Does the same for a graph of version 3.
    pub fn decoder_forward_v3(
        &mut self,
        graph: u32,
        graph_len: u32,
        tokens: u32,
        count: u32,
        outputs: u32,
        dst: u32,
    ) -> HostResult<u32> {
        self.forward_graph(GraphVersion::V3, graph, graph_len, tokens, count, outputs, dst)
    }

    fn forward_graph(
        &mut self,
        version: GraphVersion,
        graph: u32,
        graph_len: u32,
        tokens: u32,
        count: u32,
        outputs: u32,
        dst: u32,
    ) -> HostResult<u32> {
        let (assets, token_bytes) = (self.run.assets.clone(), 4 * u64::from(count));
        self.charge_gas(host_call_gas(
            u64::from(graph_len) + token_bytes + 8 * assets.len() as u64,
        ))?;
        let graph = self.memory.part(graph, graph_len.into())?;
        let tokens = self.memory.part(tokens, token_bytes)?;
        let assets: Vec<&[u8]> = assets.iter().map(|asset| &**asset.bytes()).collect();
        let mut decoder = self.decoder_of(version, graph, &assets)?;

        if count as usize > Graph::TOKENS_MAX {
            return Err(INVALID.into());
        }
        let words = self.memory.read(tokens).as_chunks().0.iter();
        let tokens: Vec<u32> = words.copied().map(u32::from_le_bytes).collect();
        let (graph, outputs) = (&decoder.graph, outputs as usize);
        if !graph.accepts(&tokens, outputs) {
            return Err(INVALID.into());
        }
        let target = self.memory.part(dst, (4 * outputs * graph.output_width()) as u64)?;
        if graph.kv_bytes(tokens.len()) > self.run.limits.memory_bytes {
            if version >= GraphVersion::V3 {
                let fitting = graph.tokens_within(self.run.limits.memory_bytes) as u32;
                let target = self.memory.part(dst, 4)?;
                self.memory.overwrite(target).copy_from_slice(&fitting.to_le_bytes());
            }
            self.run.decoder = Some(decoder);
            return Ok(KV_CACHE_TOO_LARGE);
        }
        let known = decoder.sequence.paid_prefix(&tokens[..tokens.len() - outputs]);
        self.charge_gas(graph.gas(known..tokens.len(), outputs))?;

        // The price is paid, so a longer prefix from another run only saves time.
        if let Some((resources, model)) = &decoder.cache
            && decoder.sequence.is_empty()
        {
            decoder.sequence = resources.prefixes().longest_prefix(model, &tokens);
            let cached = decoder.sequence.common_prefix(&tokens[..tokens.len() - outputs]);
            self.run.gas_meter.report_cached_tokens(cached);
        }
        let (alone, resources) = (Threads::default(), self.run.gas_meter.decoder_resources());
        let threads = resources.map_or(&alone, |resources| &resources.threads);
        let instructions = InstructionSet::fastest();
        let evaluator = Evaluator { graph, assets: &assets, instructions, threads };
        let check = || self.run.gas_meter.check_interrupt();
        match decoder.sequence.forward(evaluator, &tokens, outputs, check) {
            Ok(values) => {
                let target = self.memory.overwrite(target).as_chunks_mut().0.iter_mut();
                target.zip(values).for_each(|(to, value)| *to = value.to_le_bytes());
                self.run.decoder = Some(decoder);
                Ok(WRITTEN)
            }
            Err(Stop::OutOfRange) => {
                (decoder.sequence, decoder.cache) = (Sequence::default(), None);
                self.run.decoder = Some(decoder);
                Ok(OUT_OF_RANGE)
            }
            Err(Stop::Interrupted(interrupt)) => Err(interrupt),
        }
    }

    /// Takes the graph that the run remembers, or parses another one.
    fn decoder_of(
        &mut self,
        version: GraphVersion,
        graph: Range<u64>,
        assets: &[&[u8]],
    ) -> HostResult<Box<DecoderRun>> {
        let is_first = match self.run.decoder.take() {
            Some(known)
                if known.version == version && known.bytes == self.memory.read(graph.clone()) =>
            {
                return Ok(known);
            }
            other => other.is_none(),
        };
        self.charge_gas(graph.end - graph.start)?;
        let bytes = self.memory.read(graph);
        let graph = Graph::parse_as(version, bytes, assets).ok_or(INVALID)?;
        let resources = self.run.gas_meter.decoder_resources().filter(|_| is_first);
        let cache = resources.map(|resources| {
            let mut model = Hasher::default();
            // The layout of the KV cache depends on the version.
            model.update(&[version as u8]);
            model.update(Digest::of(bytes).as_bytes());
            for index in graph.assets() {
                model.update(self.run.assets[index].digest().as_bytes());
            }
            (resources.clone(), model.finish())
        });
        Ok(Box::new(DecoderRun {
            version,
            bytes: bytes.to_vec(),
            graph,
            sequence: Sequence::default(),
            cache,
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use compute_meter::MeterState;

    use super::*;
    use crate::abi::HostState;
    use crate::asset::Asset;
    use crate::decoder_run::DecoderResources;
    use crate::input::NoInput;
    use crate::invocation::Invocation;
    use crate::limits::Limits;

    /// Returns the mean of the embeddings of the tokens 0, 1 and 2, and the gas.
    fn mean(asset: &Asset, resources: Option<&Arc<DecoderResources>>) -> (f32, u64) {
        // An embedding of three rows, a query of 0, attention, and then the tokens.
        let words: [u32; 19] = [1, 0, 0, 0, 0, 3, 1, 0, 1, 0, 9, 1, 0, 0, 1, 0, 0, 1, 2];
        let mut memory = words.map(u32::to_le_bytes).concat();
        let mut invocation = Invocation::new(Box::new(NoInput), Limits::DEFAULT);
        // The graph does not use the second asset, whose digest is always true.
        invocation.assets = [asset.clone(), Asset::new(asset.bytes().to_vec())].into();
        invocation.control.decoder_resources = resources.cloned();
        let run = &mut HostState::new(invocation);
        let mut call = HostCall { memory: &mut memory[..], run, state: MeterState::BEGIN };
        assert_eq!(call.decoder_forward(0, 64, 64, 3, 1, 0).unwrap(), WRITTEN);
        let gas = call.run.gas_meter.charged(call.state);
        (f32::from_le_bytes(memory.as_chunks().0[0]), gas)
    }

    /// A graph that has trapped in a released proof must still trap.
    #[test]
    fn version_1_traps_on_a_remembered_graph_of_version_2() {
        // A constant and its softplus. The token is the first word.
        let mut memory = [0_u32, 1, 0, 12, 0, 0].map(u32::to_le_bytes).concat();
        let run = &mut HostState::new(Invocation::new(Box::new(NoInput), Limits::DEFAULT));
        let mut call = HostCall { memory: &mut memory[..], run, state: MeterState::BEGIN };
        assert_eq!(call.decoder_forward_v2(0, 20, 0, 1, 1, 20).unwrap(), WRITTEN);
        assert!(call.decoder_forward(0, 20, 0, 1, 1, 20).is_err());
    }

    /// A constant, and attention to it with a window of 1, which takes 128 bytes per token.
    const WINDOWED: [u32; 9] = [0, 1, 0, 9, 0, 0, 0, 1, 1];

    /// Returns the result and the first output of a run with one call for `count` tokens.
    fn windowed(
        version: GraphVersion,
        count: u32,
        memory_bytes: u64,
        resources: &Arc<DecoderResources>,
    ) -> [u32; 2] {
        let mut memory = WINDOWED.map(u32::to_le_bytes).concat();
        memory.extend(7_u32.to_le_bytes());
        memory.resize(40 + 4 * count as usize, 0);
        let limits = Limits { memory_bytes, ..Limits::DEFAULT };
        let mut invocation = Invocation::new(Box::new(NoInput), limits);
        invocation.control.decoder_resources = Some(resources.clone());
        let run = &mut HostState::new(invocation);
        let mut call = HostCall { memory: &mut memory[..], run, state: MeterState::BEGIN };
        let result = call.forward_graph(version, 0, 36, 40, count, 1, 36).unwrap();
        [result, u32::from_le_bytes(memory.as_chunks().0[9])]
    }

    #[test]
    fn only_version_3_counts_a_window_and_says_what_fits() {
        let call = |version, bytes| windowed(version, 1_000, bytes, &Arc::default());
        assert_eq!(call(GraphVersion::V2, 320 * 128), [KV_CACHE_TOO_LARGE, 7]);
        assert_eq!(call(GraphVersion::V3, 320 * 128), [WRITTEN, 0]);
        assert_eq!(call(GraphVersion::V3, 320 * 128 - 1), [KV_CACHE_TOO_LARGE, 288]);
    }

    #[test]
    fn versions_do_not_share_a_cached_prefix() {
        let resources = &Arc::default();
        for version in [GraphVersion::V2, GraphVersion::V3, GraphVersion::V2] {
            assert_eq!(windowed(version, 1_000, 1 << 20, resources), [WRITTEN, 0]);
        }
    }

    #[test]
    fn a_later_run_uses_the_prefix_for_the_same_gas() {
        let weights = |rows: [f32; 3]| rows.map(f32::to_le_bytes).concat();
        let (first, other) = (Asset::new(weights([1.0, 2.0, 3.0])), Asset::new(weights([9.0; 3])));
        let (resources, alone) = (Arc::default(), mean(&first, None));
        assert_eq!([(); 2].map(|()| mean(&first, Some(&resources))), [(2.0, alone.1); 2]);
        assert_eq!(mean(&other, Some(&resources)), (9.0, alone.1));
        // Only a false digest can show that the first two tokens come from the cache.
        let forged = Asset::known(other.bytes().clone(), first.digest());
        assert_eq!(mean(&forged, Some(&resources)), (4.0, alone.1));
    }
}
