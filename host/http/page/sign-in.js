"use strict";

// Signing in and out. The node stores the token in a cookie that no script can read.
(() => {
    const { actions, at, byId, perform, request } = globalThis.page;

    const tokenOf = (text) => text.trim().split("&token=").pop();

    actions.signOut = async () => {
        await request("/sign-out", { method: "POST" });
        location.assign(at("/sign-in"));
    };

    const form = byId("sign-in");
    // An invitation only fills the form: a link alone must not change who is signed in.
    if (form && location.hash.includes("&token=")) {
        form.elements.token.value = tokenOf(location.hash);
        history.replaceState(null, "", location.pathname);
    }
    form?.addEventListener("submit", (event) => {
        event.preventDefault();
        perform(form.querySelector("button"), async () => {
            const authorization = `Bearer ${tokenOf(form.elements.token.value)}`;
            await request("/sign-in", { method: "POST", headers: { authorization } });
            if (location.pathname.endsWith("/sign-in")) {
                location.assign(at("/"));
            } else {
                location.reload();
            }
        });
    });
})();
