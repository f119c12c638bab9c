package agent

import (
	"context"
	"strconv"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/host"
	"github.com/shirou/gopsutil/v4/load"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/net"
)

// meter measures the machine. Names are those of OpenTelemetry's conventions.
type meter struct {
	MetricsInput
	agent *Config
	out   *output

	at      time.Time
	records [][]byte
	before  map[string]cpu.TimesStat // of each processor
}

func (in *meter) run(ctx context.Context) error {
	tick := time.NewTicker(time.Duration(in.Every))
	defer tick.Stop()
	for {
		in.measure(ctx)
		if len(in.records) > 0 {
			in.out.put(ctx, in.records, nil)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// add adds a figure; labels are names and values.
func (in *meter) add(name, typ, unit string, value float64, labels ...string) {
	in.records = append(in.records, hostSample(in.at, name, typ, unit, in.agent.Host, value, labels...))
}

// measure takes all figures that the system has. What it hasn't is left out, as load on Windows is.
func (in *meter) measure(ctx context.Context) {
	in.at, in.records = time.Now(), nil
	if l, err := load.AvgWithContext(ctx); err == nil {
		in.add("system.cpu.load_average.1m", "gauge", "", l.Load1)
		in.add("system.cpu.load_average.5m", "gauge", "", l.Load5)
		in.add("system.cpu.load_average.15m", "gauge", "", l.Load15)
	}
	if up, err := host.UptimeWithContext(ctx); err == nil {
		in.add("system.uptime", "gauge", "s", float64(up))
	}
	in.processors(ctx)
	in.memory(ctx)
	in.disks(ctx)
	if all, err := net.IOCountersWithContext(ctx, true); err == nil {
		for _, n := range all {
			for _, d := range []struct {
				direction              string
				bytes, packets, errors uint64
			}{{"receive", n.BytesRecv, n.PacketsRecv, n.Errin}, {"transmit", n.BytesSent, n.PacketsSent, n.Errout}} {
				in.add("system.network.io", "counter", "By", float64(d.bytes), "network.interface.name", n.Name, "network.io.direction", d.direction)
				in.add("system.network.packet.count", "counter", "{packet}", float64(d.packets), "network.interface.name", n.Name, "network.io.direction", d.direction)
				in.add("system.network.errors", "counter", "{error}", float64(d.errors), "network.interface.name", n.Name, "network.io.direction", d.direction)
			}
		}
	}
}

// processors adds the share of the time since the last measurement that each processor spent in each state.
func (in *meter) processors(ctx context.Context) {
	all, err := cpu.TimesWithContext(ctx, true)
	if err != nil {
		return
	}
	before := in.before
	in.before = map[string]cpu.TimesStat{}
	for i, now := range all {
		in.before[now.CPU] = now
		then, known := before[now.CPU]
		if !known {
			continue
		}
		states := []struct {
			name  string
			spent float64
		}{
			{"user", now.User - then.User}, {"system", now.System - then.System}, {"idle", now.Idle - then.Idle}, {"nice", now.Nice - then.Nice},
			{"iowait", now.Iowait - then.Iowait}, {"interrupt", now.Irq + now.Softirq - then.Irq - then.Softirq}, {"steal", now.Steal - then.Steal},
		}
		total := 0.0
		for _, s := range states {
			total += max(s.spent, 0)
		}
		for _, s := range states {
			if total > 0 {
				in.add("system.cpu.utilization", "gauge", "1", max(s.spent, 0)/total, "cpu.logical_number", strconv.Itoa(i), "cpu.mode", s.name)
			}
		}
	}
}

func (in *meter) memory(ctx context.Context) {
	if m, err := mem.VirtualMemoryWithContext(ctx); err == nil {
		in.add("system.memory.limit", "gauge", "By", float64(m.Total))
		for _, s := range []struct {
			state string
			bytes uint64
		}{{"used", m.Used}, {"free", m.Free}, {"cached", m.Cached}, {"buffers", m.Buffers}} {
			in.add("system.memory.usage", "gauge", "By", float64(s.bytes), "system.memory.state", s.state)
		}
		in.add("system.memory.utilization", "gauge", "1", m.UsedPercent/100)
	}
	if m, err := mem.SwapMemoryWithContext(ctx); err == nil {
		in.add("system.paging.usage", "gauge", "By", float64(m.Used), "system.paging.state", "used")
		in.add("system.paging.usage", "gauge", "By", float64(m.Free), "system.paging.state", "free")
	}
}

func (in *meter) disks(ctx context.Context) {
	if all, err := disk.PartitionsWithContext(ctx, false); err == nil {
		for _, p := range all {
			u, err := disk.UsageWithContext(ctx, p.Mountpoint)
			if err != nil || u.Total == 0 {
				continue
			}
			labels := []string{"system.device", p.Device, "system.filesystem.mountpoint", p.Mountpoint}
			in.add("system.filesystem.usage", "gauge", "By", float64(u.Used), append(labels, "system.filesystem.state", "used")...)
			in.add("system.filesystem.usage", "gauge", "By", float64(u.Free), append(labels, "system.filesystem.state", "free")...)
			in.add("system.filesystem.utilization", "gauge", "1", u.UsedPercent/100, labels...)
		}
	}
	if all, err := disk.IOCountersWithContext(ctx); err == nil {
		for _, d := range all {
			in.add("system.disk.io", "counter", "By", float64(d.ReadBytes), "system.device", d.Name, "disk.io.direction", "read")
			in.add("system.disk.io", "counter", "By", float64(d.WriteBytes), "system.device", d.Name, "disk.io.direction", "write")
			in.add("system.disk.operations", "counter", "{operation}", float64(d.ReadCount), "system.device", d.Name, "disk.io.direction", "read")
			in.add("system.disk.operations", "counter", "{operation}", float64(d.WriteCount), "system.device", d.Name, "disk.io.direction", "write")
		}
	}
}
