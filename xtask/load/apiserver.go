// Creates and lists ConfigMaps through a Kubernetes API server.
package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// kubeconfig is the output of `kubectl config view --flatten --output=json`.
type kubeconfig struct {
	Clusters [1]struct {
		Cluster struct {
			Server string
			CA     []byte `json:"certificate-authority-data"`
		}
	}
	Users [1]struct {
		User struct {
			Cert []byte `json:"client-certificate-data"`
			Key  []byte `json:"client-key-data"`
		}
	}
}

type apiServer struct {
	url     string
	http    *http.Client
	clients int
	created int
}

// apiObject has the fields of a Namespace and a ConfigMap that the workload sets.
type apiObject struct {
	Metadata struct {
		Name string `json:"name"`
	} `json:"metadata"`
	BinaryData map[string][]byte `json:"binaryData,omitempty"`
}

// connectAPIServer also creates the namespaces.
func connectAPIServer(config kubeconfig, clients int) (*apiServer, error) {
	cluster, user := config.Clusters[0].Cluster, config.Users[0].User
	certificate, err := tls.X509KeyPair(user.Cert, user.Key)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(cluster.CA) {
		return nil, errors.New("the kubeconfig has no CA certificate")
	}
	transport := &http.Transport{
		TLSClientConfig:    &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}},
		ForceAttemptHTTP2:  true,
		DisableCompression: true,
	}
	a := &apiServer{url: cluster.Server + "/api/v1/", http: &http.Client{Transport: transport, Timeout: timeout}, clients: clients}
	_, err = saturate(namespaces, clients, func(n int) error { return a.post("namespaces", namespace(n), nil) })
	return a, err
}

func (a *apiServer) create(count int) (sample, error) {
	a.created = count
	return saturate(count, a.clients, func(n int) error {
		random := seeded(createStream, n)
		path := "namespaces/" + namespace(random.IntN(namespaces)) + "/configmaps"
		return a.post(path, objectName(random, n), map[string][]byte{"value": objectValue(random)})
	})
}

// list reads all ConfigMaps count times. Each listed object is one operation.
func (a *apiServer) list(count int, isPaged bool) (sample, error) {
	limit := 0
	if isPaged {
		limit = pageSize
	}
	var latencies []time.Duration
	start := time.Now()
	for range count {
		listed, token := 0, ""
		for more := true; more; more = token != "" {
			sent := time.Now()
			body, err := readBody(a.http.Get(fmt.Sprintf("%sconfigmaps?limit=%d&continue=%s", a.url, limit, url.QueryEscape(token))))
			if err != nil {
				return sample{}, err
			}
			latencies = append(latencies, time.Since(sent))
			var page struct {
				Metadata struct{ Continue string }
				Items    []struct{ Metadata struct{ Namespace string } }
			}
			if err := json.Unmarshal(body, &page); err != nil {
				return sample{}, err
			}
			for _, item := range page.Items {
				// The API server keeps ConfigMaps there too.
				if item.Metadata.Namespace != "kube-system" {
					listed++
				}
			}
			token = page.Metadata.Continue
		}
		if listed != a.created {
			return sample{}, fmt.Errorf("listed %d of %d ConfigMaps", listed, a.created)
		}
	}
	s := summarize(latencies, time.Since(start))
	s.Operations = float64(count * a.created)
	return s, nil
}

func (a *apiServer) post(path, name string, data map[string][]byte) error {
	object := apiObject{BinaryData: data}
	object.Metadata.Name = name
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	_, err = readBody(a.http.Post(a.url+path, "application/json", bytes.NewReader(body)))
	return err
}

// readBody treats any status other than success as an error.
func readBody(response *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s %s: %s: %s", response.Request.Method, response.Request.URL, response.Status, body)
	}
	return body, err
}
