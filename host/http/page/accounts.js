"use strict";

// Downloads statements, and records payments.
(() => {
    const { actions, byId, perform, post, refreshPage, request, save } = globalThis.page;

    // Saves all entries as one file, as `account statement` prints them. A response has only some.
    actions.statement = async ({ statement: extension }, button) => {
        const { account } = button.parentElement.dataset;
        const parts = [];
        for (let after = 0, hasMore = true; hasMore; ) {
            const path = `/v1/account/statement?${new URLSearchParams({ account, after })}`;
            const signed = await (await request(path)).text();
            if (extension === "csv") {
                const rows = await (await request(path, { headers: { accept: "text/csv" } })).text();
                parts.push(after === 0 ? rows : rows.slice(rows.indexOf("\n") + 1));
            } else {
                parts.push(signed, "\n");
            }
            const { statement } = JSON.parse(signed);
            [after, hasMore] = [statement.closing.entries, statement.has_more];
        }
        return save(new Blob(parts), `${account.split(":").pop()}.${extension}`);
    };

    byId("transfer")?.addEventListener("submit", (event) => {
        event.preventDefault();
        const form = event.target;
        perform(form.querySelector("button"), async () => {
            const entry = Object.fromEntries(new FormData(form));
            const { new: isNew, account } = await (await post("/v1/accounts/entries", entry)).json();
            form.reset();
            // The entry is recorded, whether or not the page can show it.
            await refreshPage().catch(() => {});
            const state = isNew ? "is recorded" : "was recorded before";
            return `The ${entry.kind} ${state}. The balance is ${account.balance} ${account.unit}.`;
        });
    });
})();
