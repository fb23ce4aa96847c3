//! `NodeSeal`: a signature over the compact JSON of a document, with its fields in their order.

use compute_base::key::{NodeKey, PublicKey};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The signature of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeSeal {
    /// Public key of the node.
    #[schema(value_type = String)]
    pub key: PublicKey,
    /// Ed25519 signature, in hexadecimal digits.
    signature: String,
}

impl NodeSeal {
    pub fn of(context: &'static str, document: &impl Serialize, key: &NodeKey) -> Self {
        Self { key: key.public(), signature: key.sign(context, &json(document)).to_string() }
    }

    pub fn verifies(&self, context: &'static str, document: &impl Serialize) -> bool {
        let signature = self.signature.parse();
        signature.is_ok_and(|signature| self.key.verifies(context, &json(document), &signature))
    }
}

pub fn json(document: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(document).expect("all keys are texts")
}
