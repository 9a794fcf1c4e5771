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

// Options name a cluster. What is not given comes from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the
// context, as for the command line.
type Options struct {
	Endpoints []string
	Token     string
	// CA is the file ca.crt, or its text.
	CA string
	// Context is the name of another context than the selected one.
	Context string
	// Timeout is for a call with all its attempts, without its waits. The default is 10 seconds.
	Timeout time.Duration
}

type settings struct {
	endpoints []string
	// A function, of which fmt shows only the address.
	token   func() string
	roots   *x509.CertPool
	timeout time.Duration
}

func wrongSetting(format string, values ...any) error {
	return &Error{Code: "settings", Message: fmt.Sprintf(format, values...)}
}

func findSettings(given Options) (found settings, err error) {
	kept, err := findContext(cmp.Or(given.Context, variable("CORACLE_CONTEXT")))
	if err != nil {
		return found, err
	}
	if found.timeout = cmp.Or(given.Timeout, defaultTimeout); found.timeout < 0 {
		return found, wrongSetting("the timeout is %v; want one above 0", given.Timeout)
	}
	token := trimmed(cmp.Or(given.Token, variable("CORACLE_TOKEN"), kept.Token))
	found.token = func() string { return token }
	if strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }) {
		return found, wrongSetting("the token has characters that no token has; copy it again")
	}
	if found.roots, err = readRoots(cmp.Or(given.CA, variable("CORACLE_CA"), kept.CA)); err != nil {
		return found, err
	}
	urls := cmp.Or(
		strings.Join(given.Endpoints, ","), variable("CORACLE_ENDPOINTS"), strings.Join(kept.Endpoints, ","), defaultEndpoint,
	)
	for url := range strings.SplitSeq(urls, ",") {
		url = strings.TrimSuffix(strings.TrimSpace(url), "/")
		switch {
		case !isEndpoint(url):
			if at := strings.LastIndexByte(url, '@'); at >= 0 {
				// A password may stand before it.
				url = "..." + url[at:]
			}
			return found, wrongSetting("%q is not an endpoint; want http://HOST:PORT or https://HOST:PORT", url)
		case strings.HasPrefix(url, "https:") && found.roots == nil:
			return found, wrongSetting("%s cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt", url)
		case !slices.Contains(found.endpoints, url):
			found.endpoints = append(found.endpoints, url)
		}
	}
	return found, nil
}

func readRoots(ca string) (*x509.CertPool, error) {
	if ca == "" {
		return nil, nil
	}
	pem, name := []byte(ca), "the given text"
	if !strings.Contains(ca, "-----BEGIN") {
		text, err := readText(ca)
		if err != nil {
			return nil, wrongSetting("%v; want ca.crt of the cluster", err)
		}
		pem, name = []byte(text), ca
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, wrongSetting("%s has no certificate; want ca.crt of the cluster", name)
	}
	return roots, nil
}

func contextsFile() string {
	if file := variable("CORACLE_CONTEXTS"); file != "" {
		return file
	}
	if folder := os.Getenv("XDG_CONFIG_HOME"); folder != "" {
		return filepath.Join(folder, "coracle/contexts.toml")
	}
	if home := os.Getenv("HOME"); home != "" {
		return filepath.Join(home, ".config/coracle/contexts.toml")
	}
	return ""
}

// findContext gives the context of this name, or the selected one, if there is any.
func findContext(name string) (kept Options, err error) {
	file := contextsFile()
	text, err := readText(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return kept, wrongSetting("cannot read the contexts: %v", err)
	}
	known, err := readToml(text)
	if err != nil {
		return kept, wrongSetting("cannot read %s: %v", file, err)
	}
	if name = cmp.Or(name, cmp.Or(known["selected"]...)); name == "" {
		return kept, nil
	}
	field := func(key string) []string { return known["contexts\n"+name+"\n"+key] }
	kept = Options{Endpoints: field("endpoints"), Token: cmp.Or(field("token")...), CA: cmp.Or(field("authority")...)}
	if len(kept.Endpoints) == 0 {
		return kept, wrongSetting("there is no context %s with endpoints; see `coracle context list`", name)
	}
	// The command line may have found members through it. Without them it works as it was given.
	digest := sha256.Sum256([]byte(strings.Join(kept.Endpoints, ",") + " " + kept.Token))
	members, _ := readText(fmt.Sprintf("%s.members/%x", strings.TrimSuffix(file, filepath.Ext(file)), digest))
	for _, member := range strings.Fields(members) {
		if isEndpoint(member) {
			kept.Endpoints = append(kept.Endpoints, member)
		}
	}
	return kept, nil
}
