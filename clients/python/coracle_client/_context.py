"""Finds the connection settings as the command line does: arguments, then environment variables, then the context."""

import hashlib
import ipaddress
import json
import os
import re
import ssl
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._errors import CoracleError

DEFAULT_ENDPOINT = "http://127.0.0.1:7401"
ENDPOINT = re.compile(r"https?://(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9_.-]+)(?::([0-9]{1,5}))?")
# Whitespace and invisible characters around a value that was copied from a file.
PADDING = re.compile(r"^[\s\ufeff\u200b]+|[\s\ufeff\u200b]+$")


@dataclass(frozen=True)
class Settings:
    endpoints: list[str]
    token: str | None = field(repr=False)
    # The certificate of the certificate authority, in PEM format.
    authority: str | None = field(repr=False)

    def tls(self) -> ssl.SSLContext | None:
        """Creates a TLS context. It is not cached, because a context from before gevent's patching would block."""
        return _tls(self.authority) if self.authority else None


def is_endpoint(text: str) -> bool:
    found = ENDPOINT.fullmatch(text)
    return found is not None and int(found[2] or 0) < 1 << 16


def is_loopback(url: str) -> bool:
    """Returns True for `localhost` and loopback addresses. Other names are not resolved, because answers can change."""
    try:
        host = urlsplit(url).hostname or ""
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def find(
    endpoints: str | Sequence[str] | None, token: str | None, ca: str | os.PathLike[str] | None, name: str | None
) -> Settings:
    # A value that is empty by mistake must not fall back to the context, whose token may be that of an admin.
    for option, value in ("endpoints", endpoints), ("token", token), ("context", name):
        if value is not None and not value:
            raise _settings_error(f"`{option}` is empty; pass a value, or None to use the default")
    if token is None and "CORACLE_TOKEN" in os.environ and not _variable("CORACLE_TOKEN"):
        raise _settings_error("CORACLE_TOKEN is empty; set it to a token, or unset it")
    file = _file()
    context = _context(file, name or _variable("CORACLE_CONTEXT"))
    saved_urls = _urls(context["endpoints"] + _members(file, context)) if file and context else []
    urls = _urls(endpoints or _variable("CORACLE_ENDPOINTS") or saved_urls or DEFAULT_ENDPOINT)
    given_token = token or _variable("CORACLE_TOKEN")
    token = PADDING.sub("", given_token or context.get("token", ""))
    if not re.fullmatch(r"[!-~]*", token):
        raise _settings_error("the token contains invalid characters; copy it again")
    authority = _authority(ca or _variable("CORACLE_CA") or context.get("authority"))
    for url in urls:
        if not is_endpoint(url):
            # The text before an @ may contain a password.
            shown = re.sub(r"(?s).*@", "...@", url, count=1)
            raise _settings_error(f"{shown!r} is not an endpoint; expected http://HOST:PORT or https://HOST:PORT")
        is_known = _address(url) in map(_address, saved_urls)
        if name and not endpoints and not is_known:
            raise _settings_error(
                f"CORACLE_ENDPOINTS names {url}, which is not a known address of the context {name}; "
                "unset CORACLE_ENDPOINTS to use that context"
            )
        if url.startswith("https:") and authority is None:
            raise _settings_error(
                f"{url} cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt"
            )
        if token and url.startswith("http:") and not is_loopback(url):
            raise _settings_error(
                f"a token is never sent to {url}, because plain HTTP to another machine is not encrypted; "
                "use https:// and the cluster's ca.crt"
            )
        if token and not given_token and not is_known:
            raise _settings_error(
                f"{url} is not a known address of the context {context['name']}, so its token is not sent there; "
                "pass a token, set CORACLE_TOKEN, or use another context"
            )
    return Settings(urls, token or None, authority)


def _urls(given: str | Sequence[str]) -> list[str]:
    urls = given.split(",") if isinstance(given, str) else given
    return list(dict.fromkeys(url.strip().removesuffix("/") for url in urls))


def _address(url: str) -> tuple[str, int] | None:
    """Returns an endpoint's host and port. The scheme is omitted, because a node serves HTTP and HTTPS on one port."""
    found = ENDPOINT.fullmatch(url)
    if not found:
        return None
    host, usual_port = found[1].lower(), 443 if url.startswith("https:") else 80
    return "127.0.0.1" if host == "localhost" else host, int(found[2] or usual_port)


def _settings_error(message: str) -> CoracleError:
    return CoracleError(message, "settings")


def _variable(name: str) -> str:
    return PADDING.sub("", os.environ.get(name, ""))


def _read(file: Path) -> str:
    """Reads a text file, normalising its encoding and line endings (docs/reference/configuration.md)."""
    raw = file.read_bytes()
    return re.sub(r"[ \t]*(\r\n?|\n)", "\n", raw.decode(json.detect_encoding(raw))).replace("\ufeff", "")


def _file() -> Path | None:
    if named := _variable("CORACLE_CONTEXTS"):
        return Path(named)
    if directory := os.environ.get("XDG_CONFIG_HOME"):
        return Path(directory, "coracle/contexts.toml")
    home = os.environ.get("HOME")
    return Path(home, ".config/coracle/contexts.toml") if home else None


def _context(file: Path | None, name: str | None) -> dict[str, Any]:
    try:
        known = tomllib.loads(_read(file)) if file else {}
    except FileNotFoundError:
        known = {}
    except (OSError, ValueError) as error:
        raise _settings_error(f"cannot read {file}: {error}") from None
    name = name or known.get("selected")
    if not name:
        return {}
    try:
        context: dict[str, Any] = known["contexts"][name]
        texts = context["endpoints"] + [context.get("token", ""), context.get("authority", "")]
        if context["endpoints"] and all(isinstance(text, str) for text in texts):
            return context | {"name": name}
    except (KeyError, TypeError):
        pass
    raise _settings_error(f"there is no context {name} with endpoints; see `coracle context list`")


def _members(file: Path, context: dict[str, Any]) -> list[str]:
    """Returns the member endpoints that the command line has cached for this context."""
    cluster = f"{','.join(context['endpoints'])} {context.get('token', '')}"
    try:
        text = (file.with_suffix(".members") / hashlib.sha256(cluster.encode()).hexdigest()).read_text()
    except (OSError, ValueError):
        return []
    return [line for line in text.split() if is_endpoint(line)]


def _authority(ca: str | os.PathLike[str] | None) -> str | None:
    if not ca:
        return None
    pem = ca if isinstance(ca, str) and "-----BEGIN" in ca else None
    try:
        text = pem or _read(Path(ca))
        _tls(text)
    except (OSError, ValueError, TypeError) as error:
        raise _settings_error(
            f"cannot read {'the certificate' if pem else ca}: {error}; expected the cluster's ca.crt"
        ) from None
    return text


def _tls(authority: str) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    tls.load_verify_locations(cadata=authority)
    return tls
