"""Finds the connection settings as the command line does: arguments, then environment variables, then the context."""

import hashlib
import json
import os
import re
import ssl
import tomllib
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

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


def find(
    endpoints: str | Sequence[str] | None, token: str | None, ca: str | os.PathLike[str] | None, name: str | None
) -> Settings:
    file = _file()
    context = _context(file, name or _variable("CORACLE_CONTEXT"))
    given = endpoints or _variable("CORACLE_ENDPOINTS")
    if given:
        urls = given.split(",") if isinstance(given, str) else list(given)
    elif file and context:
        urls = context["endpoints"] + _members(file, context)
    else:
        urls = [DEFAULT_ENDPOINT]
    urls = list(dict.fromkeys(url.strip().removesuffix("/") for url in urls))
    token = PADDING.sub("", token or _variable("CORACLE_TOKEN") or context.get("token", ""))
    if not re.fullmatch(r"[!-~]*", token):
        raise _settings_error("the token contains invalid characters; copy it again")
    authority = _authority(ca or _variable("CORACLE_CA") or context.get("authority"))
    for url in urls:
        if not is_endpoint(url):
            # The text before an @ may contain a password.
            shown = re.sub(r"(?s).*@", "...@", url, count=1)
            raise _settings_error(f"{shown!r} is not an endpoint; expected http://HOST:PORT or https://HOST:PORT")
        if url.startswith("https:") and authority is None:
            raise _settings_error(
                f"{url} cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt"
            )
    return Settings(urls, token or None, authority)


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
            return context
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
