//! Released methods that this program no longer calls.

use super::{Listed, ModuleView, StoredError, StoredModules};
use crate::job::Tenant;

impl StoredModules {
    #[doc(hidden)]
    #[deprecated(note = "use `ModuleView::newest`")]
    pub fn newest(&self, max: usize) -> Result<Vec<Listed>, StoredError> {
        let view = ModuleView { stored: self, tenant: &Tenant::OWNER, is_isolated: false };
        Ok(view.newest(max)?.0)
    }
}
