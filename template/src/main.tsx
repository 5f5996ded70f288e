import { createRoot } from "react-dom/client";
import { currentUser, signIn } from "./sign-in.ts";
import { openStore } from "./store.ts";
import { TaskList } from "./task-list.tsx";

if (import.meta.env.PROD) void navigator.serviceWorker?.register(`${import.meta.env.BASE_URL}service-worker.js`);

const root = createRoot(document.getElementById("root") as HTMLElement);
const user = currentUser();
if (user) root.render(<TaskList user={user} store={await openStore(user)} />);
else root.render(<SignIn />);

function SignIn() {
  return (
    <>
      <h1>Tasks</h1>
      <form action={(form) => signIn(String(form.get("name")).trim())}>
        <input name="name" aria-label="Your name" placeholder="Any name, such as ada" required />
        <button type="submit">Sign in</button>
      </form>
    </>
  );
}
