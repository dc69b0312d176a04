// A service in Go, with only the standard library. It calls the Python service through its sidecar.
//
//	go build && muon sidecar --server_name shop.reviews --sidecar_address :0 --healthcheck_url /health -- ./reviews
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
)

func judge(w http.ResponseWriter, r *http.Request) {
	call, err := http.NewRequestWithContext(r.Context(), "POST", os.Getenv("MUON_SIDECAR_URL")+"/ml.scorer/score", r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	// The call inherits the deadline and the trace.
	for _, name := range []string{"Content-Type", "Connect-Timeout-Ms", "Traceparent"} {
		call.Header[name] = r.Header[name]
	}
	response, err := http.DefaultClient.Do(call)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer response.Body.Close()

	w.Header().Set("Content-Type", "application/json")
	if response.StatusCode != http.StatusOK {
		// Callers understand the sidecar's errors as they are.
		w.WriteHeader(response.StatusCode)
		io.Copy(w, response.Body)
		return
	}
	var scored struct{ Score float64 }
	if err := json.NewDecoder(response.Body).Decode(&scored); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	json.NewEncoder(w).Encode(map[string]bool{"positive": scored.Score >= 0.5})
}

func main() {
	http.HandleFunc("POST /shop.reviews.Reviews/Judge", judge)
	http.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})

	stopping, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	server := &http.Server{Addr: net.JoinHostPort(os.Getenv("HOST"), os.Getenv("PORT"))}
	go func() {
		if err := server.ListenAndServe(); err != http.ErrServerClosed {
			log.Fatal(err)
		}
	}()
	<-stopping.Done()
	server.Shutdown(context.Background())
}
