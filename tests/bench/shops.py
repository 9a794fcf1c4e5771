#!/usr/bin/env python3
"""Measures the template `shop` on three nodes, beside the same shop in PostgreSQL with two standbys.

    tests/bench/shops.py target/release/coracle
    tests/bench/shops.py target/release/coracle old/coracle --languages python --customers 20000

Each program builds the plugins with its own SDKs. The systems take turns in every round. Requires wrk and PostgreSQL.
"""

import argparse
import shutil
import statistics
import sys
import tempfile
import urllib.request
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from string import Template

sys.path.append(str(Path(__file__).parent / "peers"))
from peers.clusters import Coracle, run, say
from peers.postgres import Postgres

HERE = Path(__file__).resolve().parent
CONNECTIONS = 64
ITEMS = 1000
ORDERS_PER_CUSTOMER = 20
STOCK = 10**9
SOURCES = {"rust": "src/lib.rs", "go": "main.go", "javascript": "main.js", "python": "main.py"}


@dataclass(frozen=True)
class Load:
    method: str
    body: str
    sql: str
    # Each call draws from this many items. The items above ITEMS do not exist, so their orders are refused.
    items: int = ITEMS

    @property
    def has_refusals(self) -> bool:
        return self.items > ITEMS


RESERVE_BODY = '{"customer":"c$customer","item":"i$item","count":1,"seconds":86400}'
RESERVE = "reserve", RESERVE_BODY, "select reserve('c' || :customer, 'i' || :item, 1)"
PAGE_SQL = "select id, customer, item, count, paid from orders where customer = 'c' || :customer order by id limit 20"
LOADS = {
    "available": Load("available", '{"item":"i$item"}', "select count from stock where item = 'i' || :item"),
    "orders_of": Load("orders_of", '{"customer":"c$customer"}', PAGE_SQL),
    "reserve": Load(*RESERVE),
    "same_item": Load(*RESERVE, items=1),
    "refusals": Load(*RESERVE, items=ITEMS * 10 // 9),
}


class SqlShop(Postgres):
    def fill(self, customers: int) -> None:
        self.sql((HERE / "shop/schema.sql").read_text())
        self.sql(f"insert into stock select 'i' || n, {STOCK} from generate_series(1, {ITEMS}) n")
        self.sql(
            f"insert into orders (customer, item, count) select 'c' || n % {customers} + 1, 'i' || n % {ITEMS} + 1, 1"
            f" from generate_series(1, {customers * ORDERS_PER_CUSTOMER}) n"
        )
        self.sql("vacuum analyze")
        self.settle()

    def measure(self, load: Load, customers: int, seconds: int) -> float:
        script = f"\\set customer random(1, {customers})\n\\set item random(1, {load.items})\n{load.sql};\n"
        rate = self.bench(script, CONNECTIONS, seconds)
        self.settle()
        return rate


class Shop(Coracle):
    def create(self) -> None:
        self.ask("fsm", "create", "shop", self.plugin, "--timeout", "10m")

    def fill(self, customers: int) -> None:
        order, file = Template(f"reserve {RESERVE_BODY}\n"), self.folder / "fill.txt"
        with file.open("w") as lines:
            lines.writelines(f'restock {{"item":"i{item + 1}","count":{STOCK}}}\n' for item in range(ITEMS))
            for number in range(customers * ORDERS_PER_CUSTOMER):
                lines.write(order.substitute(customer=number % customers + 1, item=number % ITEMS + 1))
        self.ask("apply", "shop", "--lines", file, "--timeout", "5m")
        page = self.ask("call", "shop", "orders_of", "customer=c1")["result"]
        if len(page) != ORDERS_PER_CUSTOMER:
            raise SystemExit(f"expected {ORDERS_PER_CUSTOMER} orders, got {page}")

    def usage(self, node: str, load: Load) -> list[float]:
        """Returns the fuel that a node has used and the number of calls that it has served."""
        request = urllib.request.Request(f"{node}/metrics", headers={"Authorization": f"Bearer {self.token}"})
        with urllib.request.urlopen(request) as response:
            text = response.read().decode()
        # Only the tenant's counter includes queries, but for commands it also includes the host's time.
        fuel = 'fsm_fuel_total{fsm="shop"}' if load.method == "reserve" else 'tenant_fuel_total{tenant="default"}'
        names = fuel, 'tenant_requests_total{tenant="default"}'
        return [float(text.split(f"coracle_{name}")[1].split()[0]) for name in names]

    def measure(self, load: Load, customers: int) -> tuple[float, float]:
        """Returns the calls per second and the fuel per call."""
        leader = self.leader("shop")
        before = self.usage(leader, load)
        output = run(
            "wrk", "-t1", "-c", CONNECTIONS, "-d", self.seconds, "--timeout", 10, "-s", HERE / "shop/load.lua",
            "-H", f"Authorization: Bearer {self.token}", "-H", "Content-Type: application/json",
            f"{leader}/v1/fsms/shop/call/{load.method}", "--", load.body, customers, load.items,
        )
        requests, microseconds, refused, failed = map(int, output.splitlines()[-1].split())
        if failed or bool(refused) != load.has_refusals or refused > requests / 4:
            raise SystemExit(f"unexpected responses:\n{output}")
        # A follower that is still applying commands would slow down the next measurement.
        for node in self.urls:
            self.ask("call", "shop", "available", "item=i1", "--endpoint", node, "--timeout", "1m")
        fuel, calls = (now - then for now, then in zip(self.usage(leader, load), before, strict=True))
        return requests * 1e6 / microseconds, fuel / calls


def build(program: Path, language: str, application: str, folder: Path) -> Path:
    """Builds a plugin, unless the folder has it already."""
    plugin = folder / f"{application}-{language}.wasm"
    if not plugin.exists():
        project = folder / language / "shop"
        shutil.rmtree(project, ignore_errors=True)
        run(program, "new", project, "--lang", language, "--template", "shop")
        source = project / SOURCES[language]
        text = (source if application == "shop" else HERE / application / source.name).read_text()
        source.write_text(text)
        run(program, "build", project)
        (project / "shop.wasm").rename(plugin)
    return plugin


def compare(options: argparse.Namespace, language: str, folder: Path) -> None:
    """Prints a table row for each load and program."""
    with ExitStack() as stack:
        postgres = stack.enter_context(SqlShop())
        postgres.fill(options.customers)
        shops = []
        for number, program in enumerate(options.programs):
            say(f"loading {language} on {program}")
            plugin = build(program, language, options.application, folder / str(number))
            shop = Shop(program, plugin, options.seconds)
            shop.compiled_dir = plugin.parent / "compiled"
            stack.enter_context(shop).fill(options.customers)
            # The first concurrent queries start the query instances, which then replay the recent log.
            shop.measure(LOADS["available"], options.customers)
            shops.append(shop)
        for name, load in LOADS.items():
            if name not in options.loads:
                continue
            rounds = defaultdict(list)
            for number in range(options.rounds):
                baseline = postgres.measure(load, options.customers, options.seconds)
                for shop in reversed(shops) if number % 2 else shops:
                    rate, fuel = shop.measure(load, options.customers)
                    rounds[shop.program].append((rate, baseline, rate / baseline, fuel))
            for program, results in rounds.items():
                figures = "{:.0f} | {:.0f} | {:.2f} | {:.0f}".format(*map(statistics.mean, zip(*results, strict=True)))
                print(f"| {language} | {name} | {program} | {figures} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", type=lambda path: Path(path).resolve())
    parser.add_argument("--application", choices=["shop", "invoices"], default="shop", help="invoices has richer rows")
    parser.add_argument("--languages", nargs="+", choices=SOURCES, default=list(SOURCES))
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--customers", type=int, default=2000)
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--plugins", type=Path, help="a directory that keeps the built plugins between runs")
    options = parser.parse_args()
    if not shutil.which("wrk"):
        raise SystemExit("wrk is missing; install it with `apt-get install wrk`")
    print("| language | load | program | calls/s | PostgreSQL's shop | ratio | fuel per call |\n" + "|---" * 7 + "|")
    with tempfile.TemporaryDirectory() as folder:
        for language in options.languages:
            if options.application == "shop" or (HERE / options.application / SOURCES[language]).exists():
                compare(options, language, (options.plugins or Path(folder)).resolve())


if __name__ == "__main__":
    main()
