package coracle

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	defaultEndpoint = "http://127.0.0.1:7401"
	defaultTimeout  = 10 * time.Second
)

var isEndpoint = regexp.MustCompile(`^https?://(\[[[:xdigit:]:.]+\]|[\w.-]+)(:\d{1,5})?$`).MatchString

// Options configures the connection to a cluster. As with the command line, unset fields default to CORACLE_ENDPOINTS,
// CORACLE_TOKEN and CORACLE_CA, and then to the selected context.
type Options struct {
	Endpoints []string
	Token     string
	// CA is the path or the PEM content of ca.crt, the certificate of the cluster's certificate authority.
	CA string
	// Context is the name of a context to use instead of the selected context. CORACLE_ENDPOINTS must not name another
	// cluster.
	Context string
	// Timeout limits a call including its retries, but not the time allowed by Wait. The default is 10 seconds.
	Timeout time.Duration
}

type settings struct {
	endpoints []string
	// token is a function so that printing a Client does not reveal the secret.
	token   func() string
	roots   *x509.CertPool
	timeout time.Duration
}

func settingsError(format string, values ...any) error {
	return &Error{Code: "settings", Message: fmt.Sprintf(format, values...)}
}

func findSettings(given Options) (found settings, err error) {
	saved, err := findContext(cmp.Or(given.Context, variable("CORACLE_CONTEXT")))
	if err != nil {
		return found, err
	}
	if found.timeout = cmp.Or(given.Timeout, defaultTimeout); found.timeout < 0 {
		return found, settingsError("invalid timeout %v: expected a positive duration", given.Timeout)
	}
	givenToken := cmp.Or(given.Token, variable("CORACLE_TOKEN"))
	// A variable that is empty by mistake must not fall back to the context, whose token may be that of an admin.
	if _, isSet := os.LookupEnv("CORACLE_TOKEN"); isSet && givenToken == "" {
		return found, settingsError("CORACLE_TOKEN is empty; set it to a token, or unset it")
	}
	token := trimmed(cmp.Or(givenToken, saved.Token))
	found.token = func() string { return token }
	if strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }) {
		return found, settingsError("the token contains invalid characters; copy it again")
	}
	if found.roots, err = readRoots(cmp.Or(given.CA, variable("CORACLE_CA"), saved.CA)); err != nil {
		return found, err
	}
	urls := cmp.Or(
		strings.Join(given.Endpoints, ","), variable("CORACLE_ENDPOINTS"), strings.Join(saved.Endpoints, ","),
		defaultEndpoint,
	)
	for url := range strings.SplitSeq(urls, ",") {
		url = strings.TrimSuffix(strings.TrimSpace(url), "/")
		switch {
		case !isEndpoint(url):
			if at := strings.LastIndexByte(url, '@'); at >= 0 {
				// Hide the part before the @, which may contain a password.
				url = "..." + url[at:]
			}
			return found, settingsError("%q is not an endpoint: expected http://HOST:PORT or https://HOST:PORT", url)
		case given.Context != "" && strings.Join(given.Endpoints, "") == "" && !hasAddress(saved.Endpoints, url):
			return found, settingsError("CORACLE_ENDPOINTS names %s, which is not a known address of the context %s; "+
				"unset CORACLE_ENDPOINTS to use that context", url, saved.Context)
		case strings.HasPrefix(url, "https:") && found.roots == nil:
			return found, settingsError("%s cannot be trusted without the certificate of its cluster; "+
				"set CORACLE_CA to ca.crt", url)
		case token != "" && strings.HasPrefix(url, "http:") && !isLoopback(url):
			return found, settingsError("a token is never sent to %s, because plain HTTP to another machine is not "+
				"encrypted; use https:// and the cluster's ca.crt", url)
		case token != "" && givenToken == "" && !hasAddress(saved.Endpoints, url):
			return found, settingsError("%s is not a known address of the context %s, so its token is not sent there; "+
				"pass a token, set CORACLE_TOKEN, or use another context", url, saved.Context)
		case !slices.Contains(found.endpoints, url):
			found.endpoints = append(found.endpoints, url)
		}
	}
	return found, nil
}

// hasAddress reports whether one of the endpoints has the host and port of url. The scheme does not matter, because a
// node serves HTTP and HTTPS on one port.
func hasAddress(endpoints []string, url string) bool {
	address := func(endpoint string) [2]string {
		parsed := parseURL(strings.TrimSpace(endpoint))
		host, usualPort := strings.ToLower(parsed.Hostname()), "80"
		if host == "localhost" {
			host = "127.0.0.1"
		}
		if parsed.Scheme == "https" {
			usualPort = "443"
		}
		return [2]string{host, cmp.Or(parsed.Port(), usualPort)}
	}
	return slices.ContainsFunc(endpoints, func(endpoint string) bool { return address(endpoint) == address(url) })
}

func readRoots(ca string) (*x509.CertPool, error) {
	if ca == "" {
		return nil, nil
	}
	pem, name := []byte(ca), "the given text"
	if !strings.Contains(ca, "-----BEGIN") {
		text, err := readText(ca)
		if err != nil {
			return nil, settingsError("%v; expected the cluster's ca.crt", err)
		}
		pem, name = []byte(text), ca
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, settingsError("%s has no certificate; expected the cluster's ca.crt", name)
	}
	return roots, nil
}

func contextsFile() string {
	if file := variable("CORACLE_CONTEXTS"); file != "" {
		return file
	}
	if directory := os.Getenv("XDG_CONFIG_HOME"); directory != "" {
		return filepath.Join(directory, "coracle/contexts.toml")
	}
	if home := os.Getenv("HOME"); home != "" {
		return filepath.Join(home, ".config/coracle/contexts.toml")
	}
	return ""
}

// findContext loads the named context. If name is empty, it loads the selected context, if any.
func findContext(name string) (saved Options, err error) {
	file := contextsFile()
	text, err := readText(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return saved, settingsError("cannot read the contexts: %v", err)
	}
	known, err := readToml(text)
	if err != nil {
		return saved, settingsError("cannot read %s: %v", file, err)
	}
	if name = cmp.Or(name, cmp.Or(known["selected"]...)); name == "" {
		return saved, nil
	}
	field := func(key string) []string { return known["contexts\n"+name+"\n"+key] }
	saved = Options{Endpoints: field("endpoints"), Token: cmp.Or(field("token")...), CA: cmp.Or(field("authority")...)}
	saved.Context = name
	if len(saved.Endpoints) == 0 {
		return saved, settingsError("there is no context %s with endpoints; see `coracle context list`", name)
	}
	// Add the members that the command line has cached for this context. The cache is optional.
	digest := sha256.Sum256([]byte(strings.Join(saved.Endpoints, ",") + " " + saved.Token))
	members, _ := readText(fmt.Sprintf("%s.members/%x", strings.TrimSuffix(file, filepath.Ext(file)), digest))
	for _, member := range strings.Fields(members) {
		if isEndpoint(member) {
			saved.Endpoints = append(saved.Endpoints, member)
		}
	}
	return saved, nil
}
