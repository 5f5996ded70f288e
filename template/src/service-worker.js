// Keeps the files of the build on the device, so that the page opens without a network. vite.config.ts defines BUILD.
// A new build takes over when all tabs of the old one are closed.

const PREFIX = `build ${self.registration.scope} `;
const CACHE = PREFIX + self.BUILD.hash;

self.addEventListener("install", (event) => {
  const requests = self.BUILD.urls.map((url) => new Request(url, { cache: "reload" }));
  event.waitUntil(caches.open(CACHE).then((cache) => cache.addAll(requests)));
});

self.addEventListener("activate", (event) => {
  event.waitUntil(deleteOldBuilds().then(() => self.clients.claim()));
});

self.addEventListener("fetch", (event) => {
  const { origin, pathname } = new URL(event.request.url);
  const url = origin + pathname.replace(/\/$/, "/index.html");
  if (self.BUILD.urls.some((built) => self.registration.scope + built === url))
    event.respondWith(fromCache(url, event.request));
});

async function deleteOldBuilds() {
  for (const name of await caches.keys()) if (name.startsWith(PREFIX) && name !== CACHE) await caches.delete(name);
}

async function fromCache(url, request) {
  const cached = await caches.match(url, { cacheName: CACHE, ignoreVary: true });
  // Some servers redirect /index.html to /, and browsers don't open a page from a redirected response.
  return cached ? new Response(cached.body, cached) : fetch(request);
}
