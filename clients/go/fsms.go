package coracle

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"time"
)

// FsmOptions configures a new fsm. Set either Plugin or Digest.
type FsmOptions struct {
	// Plugin is the content of a .wasm file. It is uploaded unless the cluster has it.
	Plugin []byte
	// Digest is the hexadecimal SHA-256 of a plugin that is already uploaded.
	Digest string
	// Config contains the plugin's settings.
	Config map[string]string
	// Limits overrides the default limits listed in docs/reference/limits.md.
	Limits map[string]uint64
}

// FsmInfo describes an fsm in the cluster.
type FsmInfo struct {
	Name string `json:"name"`
	// Plugin is the SHA-256 of its plugin, in hex.
	Plugin string            `json:"plugin"`
	Config map[string]string `json:"config"`
	Limits map[string]uint64 `json:"limits"`
	// State is the fsm's status on the responding node, such as "running".
	State string `json:"state"`
}

// CreateFsm creates an fsm and waits until it serves calls. It does nothing if an identical fsm exists. It requires the
// deploy role. The nodes compile a new plugin first, so a request may take five minutes unless ctx ends sooner.
func (c *Client) CreateFsm(ctx context.Context, name string, options FsmOptions) (info FsmInfo, err error) {
	return c.CreateFsmWithReplicas(ctx, name, options, 0)
}

// CreateFsmWithReplicas is like [Client.CreateFsm], but sets the number of replicas. 0 selects the default of the
// tenant or cluster.
func (c *Client) CreateFsmWithReplicas(
	ctx context.Context, name string, options FsmOptions, replicas int,
) (info FsmInfo, err error) {
	spec := struct {
		Plugin   string            `json:"plugin"`
		Config   map[string]string `json:"config,omitempty"`
		Limits   map[string]uint64 `json:"limits,omitempty"`
		Replicas int               `json:"replicas,omitempty"`
	}{options.Digest, options.Config, options.Limits, replicas}
	hasFile := len(options.Plugin) > 0
	if hasFile == (options.Digest != "") {
		return info, badCall("cannot create %s: set either Plugin or Digest", name)
	} else if hasFile {
		spec.Plugin = fmt.Sprintf("%x", sha256.Sum256(options.Plugin))
	}
	body, err := json.Marshal(spec)
	if err != nil {
		return info, badCall("cannot encode the options of %s: %v", name, err)
	}
	put := func(path, kind string, body []byte) attemptResult {
		a := attempt{method: http.MethodPut, path: path, body: body, headers: map[string]string{"Content-Type": kind}}
		a.deadline, a.isLong = time.Now().Add(c.timeout), true
		return c.sendWithRetries(ctx, a)
	}
	resp := put(fsmPath(name), "application/json", body)
	if hasFile && resp.problem != nil && resp.problem.code == "not-found" {
		if p := put("/v1/plugins/"+spec.Plugin, "application/wasm", options.Plugin).problem; p != nil {
			return info, p.err(false)
		}
		resp = put(fsmPath(name), "application/json", body)
	}
	if p := resp.problem; p != nil {
		// If the request itself is invalid, earlier attempts were rejected too.
		isRefused := !p.unknown && !p.retryable && resp.status >= http.StatusBadRequest &&
			resp.status < http.StatusInternalServerError
		return info, p.err(resp.inDoubt && !isRefused)
	}
	if p := requireFsm(resp.body, name); p != nil {
		return info, p.err(true)
	}
	err = decode(resp.body, 0, &info)
	return info, err
}

// ListFsms returns the fsms that the token may read, sorted by name.
func (c *Client) ListFsms(ctx context.Context) ([]FsmInfo, error) {
	resp := c.sendWithRetries(ctx, attempt{path: "/v1/fsms", deadline: time.Now().Add(c.timeout)})
	if resp.problem != nil {
		return nil, resp.problem.err(false)
	}
	if p := requireMember(resp.body, "fsms"); p != nil {
		return nil, p.err(false)
	}
	var list struct{ Fsms []FsmInfo }
	err := decode(resp.body, 0, &list)
	return list.Fsms, err
}

// RemoveFsm removes an fsm and its state. It requires the deploy role.
func (c *Client) RemoveFsm(ctx context.Context, name string) error {
	resp := c.sendWithRetries(ctx, attempt{method: http.MethodDelete, path: fsmPath(name),
		deadline: time.Now().Add(c.timeout)})
	// After a lost response, "not-found" means that the earlier attempt removed the fsm.
	if p := resp.problem; p != nil && (p.code != "not-found" || !resp.inDoubt) {
		return p.err(resp.inDoubt)
	}
	if p := requireFsm(resp.body, name); p != nil && resp.problem == nil {
		return p.err(true)
	}
	return nil
}

// requireMember returns a problem unless body is a JSON object with this member. A proxy may send its own page with
// status 200.
func requireMember(body []byte, name string) *problem {
	var members map[string]json.RawMessage
	if json.Unmarshal(body, &members) == nil && members[name] != nil {
		return nil
	}
	return notFromNode(body)
}

// requireFsm returns a problem unless body names this fsm. The tenant is not compared, because it may be implied.
func requireFsm(body []byte, name string) *problem {
	var fsm struct{ Name string }
	if json.Unmarshal(body, &fsm) == nil && path.Base(fsm.Name) == path.Base(name) {
		return nil
	}
	return notFromNode(body)
}

func notFromNode(body []byte) *problem {
	return &problem{code: "bad-reply", detail: fmt.Sprintf("the response is not from a Coracle node: %.80q", body)}
}
