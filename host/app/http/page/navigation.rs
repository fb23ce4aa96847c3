//! `UiPage`: the pages of the web UI, and the callers that see each.

use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use maud::{Html, html};

use crate::http::AppState;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UiPage {
    Start,
    Chat,
    Runs,
    Sessions,
    Modules,
    Account,
    Customers,
    Earnings,
    Prices,
    Courier,
    Cluster,
    Tokens,
    Status,
}

impl UiPage {
    /// All pages, in the order of the navigation.
    pub const ALL: [Self; 13] = [
        Self::Start,
        Self::Chat,
        Self::Runs,
        Self::Sessions,
        Self::Modules,
        Self::Account,
        Self::Customers,
        Self::Earnings,
        Self::Prices,
        Self::Courier,
        Self::Cluster,
        Self::Tokens,
        Self::Status,
    ];

    /// Returns the path, the title, and the sentence below the title.
    const fn texts(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Start => ("/", "Start", "Each result comes with a signed proof."),
            Self::Chat => ("/chat", "Chat", "Talk to a model that runs on this node."),
            Self::Runs => ("/runs", "Runs", "Runs and tasks, with outputs, logs and proofs."),
            Self::Sessions => ("/sessions", "Sessions", "The Python that agents have run here."),
            Self::Modules => ("/modules", "Modules", "The WebAssembly programs on this node."),
            Self::Account => ("/account", "Account", "The balance, and each entry that led to it."),
            Self::Customers => ("/customers", "Customers", "The accounts that pay for runs here."),
            Self::Earnings => ("/earnings", "Earnings", "This node's income, and what it owes."),
            Self::Prices => ("/prices", "Prices", "The cost of work, here and elsewhere."),
            Self::Courier => ("/courier", "Courier", "Bundles to and from other nodes."),
            Self::Cluster => ("/cluster", "Cluster", "The members that run this node's slices."),
            Self::Tokens => ("/tokens", "Tokens", "Who may use this node, and for what."),
            Self::Status => ("/status", "Status", "This node, and your permissions on it."),
        }
    }

    pub const fn path(self) -> &'static str {
        self.texts().0
    }

    pub const fn title(self) -> &'static str {
        self.texts().1
    }

    pub const fn purpose(self) -> &'static str {
        self.texts().2
    }

    /// Returns the outline of the icon, on a grid of 24 by 24.
    const fn icon(self) -> &'static str {
        match self {
            Self::Start => "M12 15V4M7 9l5-5 5 5M4 15v5h16v-5",
            Self::Chat => "M4 5h16v11H10l-4 4v-4H4z",
            Self::Runs => "M7 4l13 8-13 8z",
            Self::Sessions => "M5 3h14v18H5zM9 8h6M9 12h6M9 16h3",
            Self::Modules => "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9",
            Self::Account => "M3 6h18v13H3zM3 10h18M7 15h4",
            Self::Customers => "M8 8a4 4 0 1 0 8 0 4 4 0 1 0-8 0M4 21c0-8 16-8 16 0",
            Self::Earnings => "M3 18l6-6 4 3 8-9M15 6h6v6",
            Self::Prices => "M4 4h8l9 9-8 8-9-9zM8 8h1",
            Self::Courier => "M21 3L3 10l7 4 4 7zM21 3L10 14",
            Self::Cluster => "M9 3h6v6H9zM3 15h6v6H3zM15 15h6v6h-6zM12 9v3M6 15v-3h12v3",
            Self::Tokens => "M3 12a4 4 0 1 0 8 0 4 4 0 1 0-8 0M11 12h10v4M17 12v3",
            Self::Status => "M3 12h4l3-7 4 14 3-7h4",
        }
    }

    pub fn is_visible_to(self, caller: &Caller, state: &AppState) -> bool {
        let may_run = caller.may(Permission::Run);
        match self {
            Self::Start | Self::Status => true,
            Self::Chat | Self::Runs | Self::Sessions => may_run,
            Self::Modules => may_run || caller.may(Permission::Upload),
            Self::Account => may_run && state.market.market.account_of(&caller.tenant).is_some(),
            Self::Customers | Self::Earnings | Self::Tokens => caller.may(Permission::Admin),
            Self::Prices => may_run || caller.may(Permission::Price),
            Self::Courier => caller.may(Permission::Courier),
            Self::Cluster => caller.may(Permission::Admin) && state.cluster.is_some(),
        }
    }

    /// A page that this node has no use for is not in the navigation, but its address answers.
    fn is_in_use(self, state: &AppState) -> bool {
        let market = &state.market.market;
        match self {
            Self::Chat => compute_models::page::offers_chat(&state.models),
            // A former seller still has accounts, and their unit.
            Self::Customers | Self::Earnings => {
                market.price_list().is_some() || !market.unit().is_empty()
            }
            _ => true,
        }
    }
}

/// Renders the links to the pages that the caller may see.
pub fn navigation(state: &AppState, caller: &Caller, current: UiPage, root: &str) -> Html {
    let pages = UiPage::ALL.into_iter().filter(|page| page.is_visible_to(caller, state));
    let pages = pages.filter(|page| *page == current || page.is_in_use(state));
    html! {
        nav aria-label="Pages" {
            ul {
                @for page in pages {
                    li .group[matches!(page, UiPage::Customers | UiPage::Prices)] {
                        a href={ (root) (page.path()[1..]) }
                            aria-current=[(page == current).then_some("page")] {
                            svg viewBox="0 0 24 24" aria-hidden="true" { path d=(page.icon()) {} }
                            (page.title())
                        }
                    }
                }
            }
        }
    }
}
