// Who is logged in. The login lives as long as the page: nothing of it is stored.

import { el } from './dom.js';
import { dialog, field, plain, subject } from './dialog.js';
import { Connection } from './nats.js';
import { credentials, sign } from './nkey.js';

// session has the connection, and whose it is; null before a login.
export const session = { connection: null, user: '', account: '', id: '', system: false };

let changed = () => {};
let button;

// start shows the login in a button, and calls onchange after each login and logout.
export function start(at, onchange) {
  button = at;
  changed = onchange;
  button.addEventListener('click', () => (session.connection ? session.connection.close() : logIn()));
  show();
}

function show(why) {
  button.textContent = session.connection ? 'Log out' : 'Log in';
  const who = button.previousElementSibling;
  who.textContent = session.connection ? [session.user, session.account && `account ${session.account}`].filter(Boolean).join(', ') || 'Logged in' : why ?? '';
  who.title = who.textContent;
}

// needed is what a page shows that takes a login.
export function needed(title, what) {
  return [el('div', { class: 'head' }, el('h1', {}, title)),
    el('div', { class: 'empty card' }, el('p', {}, `Log in ${what}.`), el('button', { class: 'button main', type: 'button', click: logIn }, 'Log in'))];
}

// loginFor says which login the streams of an account take.
export const loginFor = (account) => `Log in as a user of account ${account}`;

const ways = { user: 'User and password', key: 'Credentials file or nkey', token: 'Token', none: 'No credentials' };

async function logIn() {
  const answer = await fetch('nats').catch((error) => ({ ok: false, text: () => error.message }));
  if (!answer.ok) {
    const text = (await answer.text()).trim();
    dialog('Nobody can log in here', el('p', {}, `${text.charAt(0).toUpperCase()}${text.slice(1)}.`), 'OK', () => {});
    return;
  }
  const door = await answer.json();
  const way = el('select', {}, Object.entries(ways).filter(([key]) => key !== 'none' || door.anonymous).map(([key, text]) => el('option', { value: key, selected: key === 'none' }, text)));
  const user = plain({ name: 'username', autocomplete: 'username' });
  const password = plain({ type: 'password', autocomplete: 'current-password' });
  const token = plain({ type: 'password' });
  const file = plain({ type: 'file' });
  const seed = plain({ type: 'password', placeholder: 'SU…' });
  const prefix = subject({ placeholder: '_INBOX', required: false });
  const parts = {
    user: el('div', {}, field('User', user), field('Password', password)),
    token: el('div', {}, field('Token', token)),
    key: el('div', {}, field('File', file, 'It stays in this browser, which only signs with it.'), field('Or the seed of the nkey', seed)),
    none: el('p', { class: 'soft' }, 'These servers let everybody in from this machine.'),
  };
  const choose = () => { for (const [key, part] of Object.entries(parts)) part.hidden = key !== way.value; };
  way.addEventListener('change', choose);
  choose();
  const identify = async (info) => {
    switch (way.value) {
      case 'user': return { user: user.value, pass: password.value };
      case 'token': return { auth_token: token.value };
      case 'key': return sign(credentials(file.files[0] ? await file.files[0].text() : seed.value), info.nonce);
      default: return {};
    }
  };
  dialog('Log in', [
    el('p', { class: 'soft' }, 'As any NATS user. You can then do here what that user may do, until you close or reload the page.'),
    field('With', way), Object.values(parts),
    el('details', {}, el('summary', {}, 'If the user may not subscribe to _INBOX.>'), field('Prefix of inboxes', prefix)),
  ], 'Log in', () => enter(identify, prefix.value, door.system_account));
}

async function enter(identify, prefix, systemAccount) {
  const connection = await Connection.open(identify);
  connection.prefix = prefix;
  const info = await connection.ask('$SYS.REQ.USER.INFO').catch(() => null); // permissions may forbid it
  const { user = '', account = '', account_name: title } = info?.data ?? {};
  Object.assign(session, { connection, user, account: title || account, id: account, system: Boolean(account) && account === systemAccount });
  connection.closed.then((why) => {
    Object.assign(session, { connection: null, user: '', account: '', id: '', system: false });
    show(why === 'logged out' ? '' : `Logged out: ${why}`);
    changed();
  });
  show();
  changed();
}
