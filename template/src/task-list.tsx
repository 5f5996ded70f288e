import { type SubmitEvent, useState } from "react";
import { useEntries, useSync } from "starlingdb/client/offline/react";
import { signOut } from "./sign-in.ts";
import type { Store } from "./store.ts";
import { Task } from "./task.tsx";

export function TaskList({ user, store }: { user: string; store: Store }) {
  const tasks = useEntries(store, "task/").toSorted(([, a], [, b]) => (a.createdAt ?? 0) - (b.createdAt ?? 0));
  const { status, why, unsent, refused } = useSync(store);
  const [error, setError] = useState("");

  // An edit shows at once and is sent later. If the declaration doesn't allow it, it rejects, also offline.
  const attempt = (edit: Promise<unknown>) =>
    edit.then(
      () => setError(""),
      (reason: Error) => setError(reason.message),
    );

  function add(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    const title = String(new FormData(form).get("title"));
    const task = store.at(`task/${crypto.randomUUID()}`);
    void attempt(task.edit((it) => [it.title.set(title), it.createdAt.set(Date.now())]).then(() => form.reset()));
  }

  return (
    <>
      <header>
        <h1>Tasks</h1>
        <span role="status" className={status} title={why}>
          {status}, {unsent.length} unsent
        </span>
        {/* This deletes the tasks from the device. It rejects while edits are unsent or refused. */}
        <button type="button" onClick={() => attempt(store.remove().then(signOut))}>
          Sign out {user}
        </button>
      </header>
      <form onSubmit={add}>
        <input name="title" aria-label="New task" placeholder="What needs doing?" autoComplete="off" required />
        <button type="submit">Add</button>
      </form>
      {error && <p role="alert">{error}</p>}
      {/* A node may refuse an edit long after it was made, for example because the user has lost a right. */}
      {refused.map((edit) => (
        <p role="alert" key={`${edit.key} ${edit.at.getTime()}`}>
          <span>An edit was refused: {edit.detail}</span>
          <button type="button" onClick={() => attempt(edit.again())}>
            Try again
          </button>
          <button type="button" onClick={() => attempt(edit.dismiss())}>
            Discard
          </button>
        </p>
      ))}
      <ul>
        {tasks.map(([key]) => (
          <Task key={key} id={key} store={store} attempt={attempt} />
        ))}
      </ul>
    </>
  );
}
