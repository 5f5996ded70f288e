"""python3 ask.py LIBRARY PORT: uses a library as an application would, and prints its version and results as JSON."""
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version

import redis

LIBRARY, PORT = sys.argv[1:]
URL = f"redis://127.0.0.1:{PORT}"
DJANGO_BACKEND = "django.core.cache.backends.redis.RedisCache"
server = redis.from_url(URL)


def flask_session():
    from flask import Flask, session
    from flask_session import Session

    app = Flask(__name__)
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=server, TESTING=True)
    Session(app)
    pages = {
        "sign-in": lambda: session.update(name="Zoë", cart=["tea"]),
        "add": lambda: session.update(cart=[*session["cart"], "cake"]),
        "show": lambda: None,
        "show-during-sign-out": lambda: server.delete(f"session:{session.sid}"),
        "sign-out": lambda: session.clear(),
    }

    @app.get("/<page>")
    def serve(page):
        pages[page]()
        return {"name": session.get("name"), "cart": session.get("cart"), "id": session.sid}

    browser = app.test_client(use_cookies=False)
    session_id = browser.get("/sign-in").json["id"]

    def visit(page):
        return browser.get(f"/{page}", headers={"Cookie": f"session={session_id}"}).json

    got = {"signIn": visit("show")["name"]}
    visit("add")
    got["change"] = visit("show")["cart"]
    server.expire(f"session:{session_id}", 600)
    visit("show")
    got["renew"] = server.ttl(f"session:{session_id}") > 600
    visit("show-during-sign-out")
    got["savesUnchanged"] = visit("show")["name"] is not None
    visit("sign-out")
    got["signOut"] = visit("show")["name"]
    return version("Flask-Session"), got


def flask_limiter():
    from flask import Flask, request
    from flask_limiter import Limiter

    def application(strategy):
        app = Flask(__name__)
        app.config.update(TESTING=True)
        limiter = Limiter(lambda: request.headers["user"], app=app, storage_uri=URL, strategy=strategy)

        @app.get("/long")
        @limiter.limit("3/hour")
        def long():
            return ""

        @app.get("/brief")
        @limiter.limit("3/second")
        def brief():
            return ""

        return limiter, lambda path, user: app.test_client().get(path, headers={"user": user}).status_code

    limiter, visit = application("fixed-window")

    def visit_while(status, pause):
        while (last := visit("/brief", "dee")) == status:
            time.sleep(pause)
        return last

    got = {"throttle": [visit("/long", user) for user in ["ada", "ada", "ada", "ada", "bob"]]}
    with ThreadPoolExecutor(20) as pool:
        crowd = list(pool.map(lambda _: visit("/long", "cy"), range(20)))
    got["simultaneous"] = [crowd.count(200), crowd.count(429)]
    got["window"] = [visit_while(200, 0), visit_while(429, 0.1)]
    limiter, visit = application("moving-window")
    try:
        got["movingWindow"] = visit("/long", "eve")
    except redis.ResponseError as error:
        got["movingWindow"] = str(error)
    return version("Flask-Limiter"), got


def configure_django(backend):
    from django.conf import settings

    settings.configure(SECRET_KEY="trial", CACHES={"default": {"BACKEND": backend, "LOCATION": URL}})


def django_sessions():
    configure_django(DJANGO_BACKEND)
    from django.contrib.sessions.backends.cache import SessionStore

    session = SessionStore()
    session.update({"name": "Zoë", "cart": ["tea"]})
    session.save()
    key = session.session_key
    got = {"signIn": SessionStore(key).get("name")}
    session = SessionStore(key)
    session["cart"] += ["cake"]
    session.save()
    got["change"] = SessionStore(key)["cart"]
    stored = f":1:{session.cache_key}"
    server.expire(stored, 600)
    session.save()
    got["renew"] = server.ttl(stored) > 600
    session.cycle_key()
    rotated = session.session_key
    got["rotate"] = [SessionStore(key).get("name"), SessionStore(rotated).get("name")]
    session.flush()
    got["signOut"] = SessionStore(rotated).get("name")
    return version("Django"), got


def use_cache(backend):
    configure_django(backend)
    from django.core.cache import cache

    got = {}
    page = b"\xff" * 100_000
    cache.set("user", {"name": "Zoë", "cart": ["tea"]})
    cache.set("page", page)
    got["values"] = [cache.get("user"), cache.get("page") == page]
    cache.set_many({"a": 1, "b": "two"})
    found = cache.get_many(["a", "absent", "b"])
    got["many"] = [found.get(key) for key in ["a", "absent", "b"]]
    got["add"] = [cache.add("owner", "ada"), cache.add("owner", "bob"), cache.get("owner")]
    cache.set("visits", 5)
    got["count"] = [cache.incr("visits", 3), cache.decr("visits"), cache.get("visits"), server.ttl(":1:visits") > 0]
    got["delete"] = [bool(cache.delete("a")), bool(cache.delete("a")), cache.has_key("a")]
    got["touch"] = [cache.touch("b", 3_600), cache.touch("absent", 3_600), server.ttl(":1:b") > 600]
    cache.set("brief", 1, 1)
    while cache.has_key("brief"):
        time.sleep(0.05)
    got["expiry"] = [cache.get("brief"), cache.get("b")]
    cache.clear()
    got["clear"] = [cache.get("user"), cache.get("b")]
    return cache, got


def django_cache():
    return version("Django"), use_cache(DJANGO_BACKEND)[1]


def django_redis():
    cache, got = use_cache("django_redis.cache.RedisCache")
    cache.set_many({"view/1": 1, "view/2": 2, "other": 3})
    cache.delete_pattern("view/*")
    got["patterns"] = [cache.get(key) for key in ["view/1", "view/2", "other"]]
    with cache.lock("job", timeout=600) as lock:
        lock.extend(600)
        got["extend"] = server.ttl(":1:job") > 600
    got["unlock"] = cache.lock("job", timeout=600).acquire(blocking=False)
    cache.set("race", 0)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: cache.incr("race"), range(40)))
    got["concurrentIncrements"] = cache.get("race")
    return version("django-redis"), got


library_version, results = globals()[LIBRARY]()
print(json.dumps({"version": library_version, "got": results}))
