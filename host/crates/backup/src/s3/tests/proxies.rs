use super::server::{Server, answer};
use super::{Proxies, STEPS, Step, complaint, run, store, variables};

/// `me:p@ss`.
const LOGIN: &str = "Basic bWU6cEBzcw==";

/// The server behind a proxy, which only the proxy may ask. The proxies here answer by themselves.
fn hidden() -> Server {
    Server::start(|_, _| Some(answer(400, "", "")))
}

fn with_login() -> Server {
    Server::start(|request, _| {
        let is_for_proxy = !request.line.contains(" /");
        (is_for_proxy && request.header("proxy-authorization") != LOGIN)
            .then(|| answer(407, "", ""))
    })
}

#[tokio::test]
async fn plain_requests_are_handed_to_the_proxy() {
    let (server, proxy) = (hidden(), with_login());
    let url = format!("http://me:p%40ss@{}/", proxy.address);
    let store = store(&server.url(), &[("http_proxy", &url)]);
    for step in STEPS {
        run(&store, step).await.unwrap();
    }
    let line = format!("PUT {}/bucket/file", server.url());
    assert_eq!(proxy.seen()[0].line, line);
}

#[tokio::test]
async fn tls_goes_through_a_tunnel_and_the_login_stays_outside() {
    let (server, proxy) = (hidden(), with_login());
    let endpoint = format!("https://{}", server.address);
    let url = format!("me:p@ss@{}", proxy.address);
    let by = |authority: &Server| {
        let file = authority.authority.path().to_str().unwrap();
        store(&endpoint, &[("HTTPS_PROXY", &url), ("AWS_CA_BUNDLE", file)])
    };
    run(&by(&proxy), Step::Put).await.unwrap();
    let [outer, inner] = <[_; 2]>::try_from(proxy.seen()).unwrap();
    assert_eq!(outer.line, format!("CONNECT {}", server.address));
    assert_eq!(outer.header("authorization"), "");
    assert_eq!(inner.line, "PUT /bucket/file");
    assert_eq!(inner.header("proxy-authorization"), "");

    let said = complaint(&by(&server), Step::Put).await;
    assert!(said.contains("certificate"), "{said}");
}

#[tokio::test]
async fn a_proxy_may_speak_socks() {
    let (server, proxy) = (hidden(), Server::start(|_, _| None));
    let url = format!("socks5://{}", proxy.address);
    let store = store(&server.url(), &[("ALL_PROXY", &url)]);
    run(&store, Step::Get).await.unwrap();
    assert_eq!(proxy.seen()[0].line, "GET /bucket/file");
}

#[tokio::test]
async fn a_mistake_names_the_variable_and_never_the_password() {
    let (server, proxy) = (hidden(), with_login());
    let file = proxy.authority.path().to_str().unwrap();
    for (to, by, remedy) in [
        ("http", "http", "USER:PASSWORD"),
        ("https", "http", "USER:PASSWORD"),
        ("https", "ftp", "is not a valid proxy URL"),
    ] {
        let url = format!("{by}://me:mistyped@{}", proxy.address);
        let more = [("AWS_PROXY_URL", &*url), ("AWS_CA_BUNDLE", file)];
        let store = store(&format!("{to}://{}", server.address), &more);
        let error = run(&store, Step::Get).await.unwrap_err();
        assert!(!format!("{error} {error:?}").contains("mistyped"));
        let said = crate::s3::explain(&error.to_string());
        assert!(
            said.contains(remedy) && said.contains("AWS_PROXY_URL"),
            "{said}"
        );
    }
}

fn chosen(pairs: &[(&str, &str)], target: &str) -> Option<&'static str> {
    let proxy = Proxies::for_bucket(&variables(pairs)).to(&target.parse().unwrap());
    proxy.unwrap().map(|proxy| proxy.variable)
}

#[test]
fn the_most_specific_variable_counts() {
    let names = [
        "AWS_PROXY_URL",
        "https_proxy",
        "HTTPS_PROXY",
        "all_proxy",
        "ALL_PROXY",
    ];
    let all = names.map(|name| (name, "proxy.example:3128"));
    for first in 0..all.len() {
        assert_eq!(
            chosen(&all[first..], "https://s3.example"),
            Some(names[first])
        );
    }
    assert_eq!(chosen(&all[1..3], "http://s3.example"), None);
    let plain = [("HTTP_PROXY", "proxy.example"), ("https_proxy", "")];
    assert_eq!(chosen(&plain, "http://s3.example"), Some("HTTP_PROXY"));
    assert_eq!(chosen(&plain, "https://s3.example"), None);
}

#[test]
fn exceptions_are_domains_addresses_and_networks() {
    for (list, host, is_direct) in [
        ("*", "10.1.2.3", true),
        ("other, Example", "s3.example", true),
        (".example", "example", true),
        ("*.example", "a.s3.example", true),
        ("ample,,", "s3.example", false),
        ("s3.example:9000", "s3.example:9000", true),
        ("s3.example:9000", "s3.example", false),
        ("10.0.0.0/8", "10.1.2.3:9000", true),
        ("10.0.0.0/16,2.3", "10.1.2.3", false),
        ("::1", "[::1]:9000", true),
        ("[::1]:9000", "[::1]:9000", true),
        ("fd00::/8", "[fd12::1]", true),
    ] {
        for name in ["NO_PROXY", "no_proxy", "AWS_PROXY_EXCLUDES"] {
            let pairs = [("ALL_PROXY", "proxy.example"), (name, list)];
            let proxy = chosen(&pairs, &format!("https://{host}"));
            assert_eq!(proxy.is_none(), is_direct, "{host} with {list}");
        }
    }
}
