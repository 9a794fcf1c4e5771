package coracle

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// FsmOptions say what a new fsm runs. Give either Plugin or Digest.
type FsmOptions struct {
	// Plugin is the content of a .wasm file. It is uploaded unless the cluster has it.
	Plugin []byte
	// Digest is the SHA-256, in hex, of a plugin that the cluster has.
	Digest string
	// Config has the plugin's settings.
	Config map[string]string
	// Limits has those of docs/reference/limits.md that differ from the defaults.
	Limits map[string]uint64
}

// FsmInfo is what the cluster says of an fsm.
type FsmInfo struct {
	Name string `json:"name"`
	// Plugin is the SHA-256 of its plugin, in hex.
	Plugin string            `json:"plugin"`
	Config map[string]string `json:"config"`
	Limits map[string]uint64 `json:"limits"`
	// State is that on the node that was asked, such as "running".
	State string `json:"state"`
}

// CreateFsm returns when the new fsm serves, and changes nothing if just such an fsm exists. It needs the role deploy.
// The nodes compile a new plugin first, so a request may take five minutes unless ctx ends sooner.
func (c *Client) CreateFsm(ctx context.Context, name string, options FsmOptions) (info FsmInfo, err error) {
	return c.CreateFsmWithReplicas(ctx, name, options, 0)
}

// CreateFsmWithReplicas is [Client.CreateFsm] for an fsm that runs on so many nodes. With 0, the rule of its tenant or
// cluster says on how many.
func (c *Client) CreateFsmWithReplicas(ctx context.Context, name string, options FsmOptions, replicas int) (info FsmInfo, err error) {
	spec := struct {
		Plugin   string            `json:"plugin"`
		Config   map[string]string `json:"config,omitempty"`
		Limits   map[string]uint64 `json:"limits,omitempty"`
		Replicas int               `json:"replicas,omitempty"`
	}{options.Digest, options.Config, options.Limits, replicas}
	hasFile := len(options.Plugin) > 0
	if hasFile == (options.Digest != "") {
		return info, badCall("the plugin of %s: give either Plugin or Digest", name)
	} else if hasFile {
		spec.Plugin = fmt.Sprintf("%x", sha256.Sum256(options.Plugin))
	}
	body, err := json.Marshal(spec)
	if err != nil {
		return info, badCall("the options of %s: %v", name, err)
	}
	put := func(path, kind string, body []byte) answer {
		a := attempt{method: http.MethodPut, path: path, body: body, headers: map[string]string{"Content-Type": kind}}
		a.deadline, a.isLong = time.Now().Add(c.timeout), true
		return c.repeat(ctx, a)
	}
	heard := put(fsmPath(name), "application/json", body)
	if hasFile && heard.problem != nil && heard.problem.code == "not-found" {
		if p := put("/v1/plugins/"+spec.Plugin, "application/wasm", options.Plugin).problem; p != nil {
			return info, p.err(false)
		}
		heard = put(fsmPath(name), "application/json", body)
	}
	if p := heard.problem; p != nil {
		// A refusal of the request itself holds for an earlier attempt too.
		isRefused := !p.unknown && !p.retryable && heard.status >= http.StatusBadRequest && heard.status < http.StatusInternalServerError
		return info, p.err(heard.inDoubt && !isRefused)
	}
	err = decode(heard.body, 0, &info)
	return info, err
}

// ListFsms gives the fsms that the token may read, sorted by name.
func (c *Client) ListFsms(ctx context.Context) ([]FsmInfo, error) {
	heard := c.repeat(ctx, attempt{path: "/v1/fsms", deadline: time.Now().Add(c.timeout)})
	if heard.problem != nil {
		return nil, heard.problem.err(false)
	}
	var list struct{ Fsms []FsmInfo }
	err := decode(heard.body, 0, &list)
	return list.Fsms, err
}

// RemoveFsm removes an fsm with its state. It needs the role deploy.
func (c *Client) RemoveFsm(ctx context.Context, name string) error {
	heard := c.repeat(ctx, attempt{method: http.MethodDelete, path: fsmPath(name), deadline: time.Now().Add(c.timeout)})
	// An attempt whose answer was lost has removed it.
	if p := heard.problem; p != nil && (p.code != "not-found" || !heard.inDoubt) {
		return p.err(heard.inDoubt)
	}
	return nil
}
