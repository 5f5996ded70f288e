// Lets the page open without a connection: it serves the files that were loaded last, unless the server answers.

// bin/pages.mjs adds the page's scripts.
const FILES = ["offline", "style.css", "icon.svg"].map((name) => new URL(name, location.href).href);

// The visit that brings this worker was loaded without it.
addEventListener("install", (event) => event.waitUntil(caches.open("shop").then((kept) => kept.addAll(FILES))));

addEventListener("fetch", (event) => {
  if (FILES.includes(event.request.url)) event.respondWith(newest(event.request.url));
});

async function newest(url) {
  const kept = await caches.open("shop");
  await kept.add(url).catch(() => {}); // there is no connection
  return kept.match(url);
}
