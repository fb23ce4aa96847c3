// Signing in and out. The node stores the token in a cookie that no script can read.

import { actions, at, find, inputOf, perform, request } from './script.js';

const tokenOf = (/** @type {string} */ text) => text.trim().split('&token=').pop() ?? '';

actions.signOut = async () => {
  await request('/sign-out', { method: 'POST' });
  location.assign(at('/sign-in'));
};

const form = document.forms.namedItem('sign-in');
// An invitation only fills the form: a link alone must not change who is signed in.
if (form && location.hash.includes('&token=')) {
  inputOf(form, 'token').value = tokenOf(location.hash);
  history.replaceState(null, '', location.pathname);
}
form?.addEventListener('submit', (event) => {
  event.preventDefault();
  perform(find('button', HTMLElement, form), async () => {
    const token = tokenOf(inputOf(form, 'token').value);
    // Browsers refuse to send most other characters in a header.
    const [foreign] = /[^!-~]/u.exec(token) ?? [];
    if (foreign) {
      throw new Error(`a secret never has the character '${foreign}'; paste the secret alone`);
    }
    const authorization = `Bearer ${token}`;
    await request('/sign-in', { method: 'POST', headers: { authorization } });
    if (location.pathname.endsWith('/sign-in')) {
      location.assign(at('/'));
    } else {
      location.reload();
    }
  });
});
