"use strict";

// Costs for a customer: the estimate and the balance beside a button, and the cost of a result.
(() => {
    const { element, request } = globalThis.page;
    const { unit, prices: listed = "{}" } = document.body.dataset;
    const prices = JSON.parse(listed);

    // Returns cents, or two significant digits of less than one.
    function money(amount) {
        const number = Number(amount);
        const isTiny = number !== 0 && Math.abs(number) < 0.01;
        const digits = isTiny ? Math.min(9, 1 - Math.floor(Math.log10(Math.abs(number)))) : 2;
        return `${number.toFixed(digits)} ${unit}`;
    }

    const costOf = (cost) => (cost && unit ? [element("span", { className: "cost", title: cost }, money(cost))] : []);

    // Returns the cost of some files in a lane. Without typical work, only the least one is known.
    function estimate(lane, files) {
        const { run, byte } = Object.hasOwn(prices, lane) ? prices[lane] : prices.default;
        const cost = files.reduce((sum, { size }) => sum + Number(run) + (byte ?? 0) * size, 0);
        return byte === undefined ? `${cost > 0 ? `${money(cost)} and the` : "Costs its"} gas` : `Roughly ${money(cost)}`;
    }

    // Writes the estimate of each form, which `textOf` returns, and the current balance.
    async function showEstimates(textOf) {
        if (!unit) {
            return;
        }
        const account = await request("/v1/account").then((response) => response.json(), () => null);
        for (const line of document.querySelectorAll("form .estimate")) {
            const balance = account ? ` · balance ${money(account.balance)}` : "";
            line.textContent = textOf(line.closest("form")) + balance;
            line.classList.toggle("bad", Number(account?.balance) <= 0);
        }
    }

    Object.assign(globalThis.page, { costOf, estimate, money, showEstimates });
})();
