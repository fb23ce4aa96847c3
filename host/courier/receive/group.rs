//! Receiving a group: each delivery is checked as if it came alone, and all share their syncs.

use std::collections::HashSet;
use std::sync::Arc;

use super::{Admission, DeliveryRefusal, IncomingBundle};
use crate::forward::GroupedReply;
use crate::key::{PublicKey, Signature};
use crate::quotas::DeliverySlot;
use crate::storage::StagedGroup;
use crate::wire::group::GroupedDelivery;
use crate::wire::{Delivery, ReceiptId};
use crate::{Courier, FileStatement};

/// A group whose carrier is a peer, and has a slot for it.
pub struct AdmittedGroup {
    courier: Arc<Courier>,
    carrier: PublicKey,
    slot: DeliverySlot,
}

impl Courier {
    /// Decides by one of its deliveries whether a group may be sent.
    pub(crate) fn admit_group(
        self: &Arc<Self>,
        first: &Delivery,
        signature: &Signature,
    ) -> Result<AdmittedGroup, DeliveryRefusal> {
        self.check_carrier(first, signature)?;
        let slot = self.quotas.slot(&first.carrier)?;
        Ok(AdmittedGroup { courier: self.clone(), carrier: first.carrier, slot })
    }
}

impl AdmittedGroup {
    /// Returns a reply for each member.
    pub(crate) fn receive(
        self,
        members: &[GroupedDelivery<'_>],
    ) -> Result<Vec<GroupedReply>, DeliveryRefusal> {
        let courier = &self.courier;
        let acknowledgements = courier.count_failure(self.store(members))?;
        let replies = members.iter().zip(acknowledgements).map(|(member, acknowledgement)| {
            let reply = match member.repeated {
                Some(earlier) => GroupedReply::Held(self.answer_repeat(member, earlier)?),
                None => {
                    GroupedReply::Stored(courier.reply(&member.delivery, acknowledgement?).ok()?)
                }
            };
            Some(reply)
        });
        Ok(replies.map(|reply| reply.unwrap_or(GroupedReply::Nothing)).collect())
    }

    /// Returns `None` for a repeat that is refused, and for one that was delivered itself.
    fn answer_repeat(&self, member: &GroupedDelivery<'_>, earlier: ReceiptId) -> Option<Vec<u8>> {
        let GroupedDelivery { delivery, signature, .. } = member;
        let is_new = delivery.carrier == self.carrier
            && matches!(self.courier.check_delivery(delivery, signature), Ok(None));
        is_new.then(|| self.courier.answer_repeat(delivery, earlier).ok()?)?
    }

    fn store(
        &self,
        members: &[GroupedDelivery<'_>],
    ) -> Result<Vec<Option<Vec<u8>>>, DeliveryRefusal> {
        let mut acknowledgements = vec![None; members.len()];
        let (mut files, mut arrivals, mut places) =
            (StagedGroup::default(), Vec::new(), Vec::new());
        let mut ids = HashSet::new();
        for (place, member) in members.iter().enumerate() {
            // A second bundle under one id would stay on disk, and count in no quota.
            if member.delivery.carrier != self.carrier || !ids.insert(member.delivery.receipt) {
                continue;
            }
            match self.stage(member) {
                Some(Admission::Already(stored)) => acknowledgements[place] = Some(stored),
                Some(Admission::Open(incoming)) => {
                    let IncomingBundle { staged, arrival, .. } = *incoming;
                    files.push(staged)?;
                    arrivals.push(arrival);
                    places.push(place);
                }
                None => {}
            }
        }
        let results =
            self.courier.store_all(arrivals.into_iter().zip(files.finish()?).collect())?;
        for (place, result) in places.into_iter().zip(results) {
            acknowledgements[place] = result.ok().map(|(acknowledgement, _)| acknowledgement);
        }
        Ok(acknowledgements)
    }

    /// Returns `None` for a delivery that is refused, and for a repeat or an increment.
    fn stage(&self, member: &GroupedDelivery<'_>) -> Option<Admission> {
        let GroupedDelivery { delivery, signature, version, repeated: None, bundle } = member
        else {
            return None;
        };
        let slot = Some(self.slot.clone());
        let mut admission = self.courier.open_delivery(delivery.clone(), signature, slot).ok()?;
        if let Admission::Open(incoming) = &mut admission {
            if let Some(signed) = version {
                match FileStatement::of_version(signed, delivery).ok()? {
                    FileStatement::Version(version) if version.increment.is_some() => return None,
                    statement => incoming.set_statement(statement),
                }
            }
            incoming.write(bundle).ok()?;
        }
        Some(admission)
    }
}
