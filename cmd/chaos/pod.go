package main

import (
	"net"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenantry/tenantry/cmd/chaos/internal/engine"
	"github.com/tenantry/tenantry/cmd/chaos/internal/testbed"
)

// podCommand is the origin and the application of deploy/checks/kubernetes.
func podCommand() *cobra.Command {
	service := testbed.Service{Listen: ":9000"}
	cmd := &cobra.Command{
		Use: "pod SERVICE", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			service.Host = args[0]
			service.CA = os.Getenv("CA")
			service.Token = strings.TrimSpace(os.Getenv("TOKEN"))
			control, err := net.Listen("tcp", ":9001") //nolint:gosec // for the API server's proxy
			if err != nil {
				return err
			}
			defer func() { _ = control.Close() }()
			return engine.RunPod(cmd.Context(), podSettings(&service), &service, control)
		},
	}
	cmd.Flags().StringVar(&service.Redis, "redis", "", "address of the bus of a cluster")
	cmd.Flags().StringVar(&service.Database, "database", "", "URL of the database of replicas")
	return cmd
}

func podSettings(service *testbed.Service) engine.Settings {
	s := defaults(addHotTenants)
	s.Nodes = 3
	s.Tenants = 100
	s.Hot = 12
	s.Writes = 20
	s.Decisions = 50
	s.Libraries = 200
	s.LiveBalances = true
	s.MeetsPrevious = true
	s.BuiltIn = service.Database == ""
	if service.Database != "" {
		s.OriginType = testbed.Postgres
	}
	return s
}
