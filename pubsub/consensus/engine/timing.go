package main

// Time only decides when a replica campaigns or sends a heartbeat. No lease is used, so nothing in
// this file affects safety.
//
// Elections. Raft's own timer draws from a source that cannot be seeded, and knows nothing of
// closed connections, so only leaders are ticked. A follower that has lost its leader campaigns in
// its turn, which the order of the voters gives; after a few turns, it waits a random time.
//
// Sleep. An idle leader offers sleep with its heartbeats, and is not ticked any more once each
// follower has accepted or is out of reach. Instead, the caller watches the other servers. A
// replica that stops leading or begins to need its leader sends a notice; when frames may have been
// lost, or a server falls silent, the groups that it takes part in are woken.
//
// Busy links. Bulk data can delay messages for longer than an election takes. The caller, which sees
// that the server is alive, reports the delay, and all who wait for that server allow for it.

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

const (
	heartbeatTicks = 2
	// A leader offers sleep after this many ticks without work.
	idleTicks = 5
	// The loss of a server wakes this many groups with each tick, so that turns stay short.
	wakesPerTick = 400
	// the campaigns in turn, before random times take over
	quickCampaigns = 3
	// Waiting times are doubled at most this often when elections or leaders keep failing.
	mostDoublings = 2
	// A replica with a slow disk waits for votes at most this many times as long as for a leader.
	slowVotes = 8
	// A longer election timeout is only patience with a leader. Without one, as after a crash or a
	// start, campaigns follow each other as they do with a timeout of this many ticks.
	slowestPace = 30
)

type timers struct {
	asleep  bool
	ticking bool // listed in host.ticking
	alarmed bool // listed in host.alarmed

	// The leader's commit index at the last ticks, the oldest first; zeros until it is known.
	commits [idleTicks]uint64

	// Of a leader: the ticks without work, whether it offers sleep, and the ticks of a handover.
	idle          int
	drowsy        bool
	handoverTicks int

	// Of a follower: the ticks since it has heard its leader, and since that was elected.
	quiet, reign int
	// the leaders in a row that have fallen silent soon after their election
	shortReigns int
	// the last request for a vote that was ignored in favour of the leader
	candidate *pb.Message

	// Without a leader: the ticks until the next campaign, the campaigns so far, the term of the
	// last leader, and its id.
	countdown, campaigns int
	ledTerm, lost        uint64
	// the ticks for which its vote has waited for the disk, since its last campaign or leader
	voteTicks int
	// the term of the last election that a leader has ordered for its successor
	plannedTerm uint64
}

func (h *host) tick() {
	h.entries, h.entriesBefore = 0, h.entries
	for _, s := range h.servers {
		if s.suspect {
			h.alarm((*group).hasSuspect)
			for _, s := range h.servers {
				s.suspect = false
			}
		}
	}
	for _, g := range h.ticking {
		if !g.asleep {
			g.guarded(g.tick)
		}
	}
	// After the tick, so that a turn has its whole length: the replica before this one may learn of
	// a closed connection a tick later.
	count := min(len(h.alarmed), wakesPerTick)
	for _, g := range h.alarmed[:count] {
		g.alarmed = false
		g.guarded(g.rouse)
	}
	h.alarmed = slices.Delete(h.alarmed, 0, count)
	h.ticking = slices.DeleteFunc(h.ticking, func(g *group) bool {
		g.ticking = !g.closed && !g.asleep
		return !g.ticking
	})
	h.ticked = true
}

func (g *group) hasSuspect() bool {
	if g.leads {
		return slices.ContainsFunc(g.followers, func(f *follower) bool { return f.server.suspect })
	}
	return g.leader != 0 && g.host.server(serverOf(g.leader)).suspect
}

// alarm queues groups to be woken. Followers come first, since they may have to elect a leader.
func (h *host) alarm(concerns func(*group) bool) {
	start := len(h.alarmed)
	for _, g := range h.groups {
		if g.node != nil && !g.alarmed && concerns(g) {
			g.alarmed = true
			h.alarmed = append(h.alarmed, g)
		}
	}
	slices.SortFunc(h.alarmed[start:], func(a, b *group) int {
		return cmp.Or(cmp.Compare(bit(a.leads), bit(b.leads)), cmp.Compare(a.id, b.id))
	})
}

func (h *host) watch(s *server, state byte) {
	s.state, s.suspect, h.ticked = state, true, false
	if state == serverClosed {
		for _, g := range h.ticking {
			if !g.asleep && !g.leads && g.leader != 0 && serverOf(g.leader) == s.key {
				g.guarded(g.rouse)
			}
		}
	}
}

func (g *group) wake() {
	g.asleep, g.drowsy, g.idle = false, false, 0
	for _, f := range g.followers {
		f.asleep = false
	}
	if !g.ticking {
		g.ticking = true
		g.host.ticking = append(g.host.ticking, g)
	}
}

// rouse wakes a group for a reason that its leader may not know of.
func (g *group) rouse() {
	slept := g.asleep
	g.wake()
	if g.leads {
		return
	}
	if g.leader == 0 {
		g.countdown = min(g.countdown, g.turn(1))
		return
	}
	switch state := g.host.server(serverOf(g.leader)).state; {
	case state == serverReachable:
		g.post(noticePresent, g.notice(g.leader))
	case state == serverClosed || slept:
		g.loseLeader(0)
	}
}

func (g *group) tick() {
	if g.loggedCommit < g.commit() {
		g.logState()
	}
	g.entries, g.entriesBefore = 0, g.entries
	copy(g.commits[:], g.commits[1:])
	g.commits[idleTicks-1] = g.leaderCommit
	switch {
	case g.leads:
		g.tickLeader()
	case g.leader != 0:
		g.tickFollower()
	case len(g.held) == 0:
		// A slow disk must not make a replica overtake its own vote.
		if g.countdown--; g.countdown <= 0 && g.countdown+g.quorumDelay()+g.diskDelay() <= 0 {
			g.campaign()
		}
	case g.term() > g.ledTerm:
		g.voteTicks++
	}
}

// diskDelay is the ticks by which slow disks delay an election. The other votes may take longer than
// this replica's own, and wait behind another sync.
func (g *group) diskDelay() int {
	return min(3*max(g.voteTicks-1, 0), slowVotes*g.host.election)
}

// quorumDelay is the ticks by which busy links delay the answers to this replica's campaign.
func (g *group) quorumDelay() int {
	var delays []int
	for _, f := range g.followers {
		if !f.learner && f.server.state == serverReachable {
			delays = append(delays, f.server.delay)
		}
	}
	needed := len(g.store.members.Voters) / 2
	if needed == 0 || needed > len(delays) {
		return 0
	}
	slices.Sort(delays)
	return 2 * delays[needed-1]
}

// noteCommit takes the commit index of a leader, however far behind this replica is.
func (g *group) noteCommit(index uint64) {
	if g.leaderCommit == 0 {
		for i := range g.commits {
			g.commits[i] = index
		}
	}
	g.leaderCommit = max(g.leaderCommit, index)
}

func (g *group) tickLeader() {
	if g.successor != 0 {
		g.handoverTicks++
		if g.transferring && g.node.BasicStatus().LeadTransferee == 0 ||
			!g.transferring && g.handoverTicks > g.host.election {
			g.successor, g.transferring = 0, false
		}
	}
	g.idle++
	g.drowsy = g.idle > idleTicks && g.isIdle()
	if g.drowsy && g.followersSleep() {
		g.asleep = true
	} else {
		g.excuseDelayed()
		g.node.Tick()
	}
}

// excuseDelayed keeps Raft from stepping down for want of answers that are on a busy link. Without
// a context, such a response confirms no read.
func (g *group) excuseDelayed() {
	for _, f := range g.followers {
		if f.server.delay > 0 && f.isReachable() && !f.progress().RecentActive {
			_ = g.node.Step(&pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: &f.id, To: &g.self, Term: new(g.term())})
		}
	}
}

func (g *group) isIdle() bool {
	if g.applied < g.last() || g.isJoint() || g.successor != 0 || len(g.proposals) > 0 {
		return false
	}
	return !slices.ContainsFunc(g.followers, func(f *follower) bool {
		progress := f.progress()
		return g.awaits(f) && (progress.Match < g.last() || progress.State != tracker.StateReplicate)
	})
}

func (g *group) awaits(f *follower) bool {
	return f.isReachable() && f.server.key != serverOf(g.self)
}

// followersSleep is false without a quorum, so that such a leader goes on to step down.
func (g *group) followersSleep() bool {
	votes := 1
	for _, f := range g.followers {
		if g.awaits(f) && !f.asleep {
			return false
		}
		if g.awaits(f) && !f.learner {
			votes++
		}
	}
	return 2*votes > len(g.store.members.Voters)
}

// tickFollower gets more patient with each leader that stalls right after its election: on an
// overloaded machine, the next one would do the same.
func (g *group) tickFollower() {
	election := g.host.election
	g.quiet++
	g.reign++
	if g.reign-g.quiet > 2*election {
		g.shortReigns = 0
	}
	delay := g.host.server(serverOf(g.leader)).delay
	if g.quiet-delay >= election<<min(max(g.shortReigns-1, 0), mostDoublings) {
		if g.reign-g.quiet <= 2*election {
			g.shortReigns++
		}
		g.loseLeader(0)
	}
}

func (g *group) hearLeader(sleep bool) {
	// A new leader wakes the group in roleChanged; its next offer counts.
	g.wake()
	g.quiet, g.candidate = 0, nil
	if g.asleep = sleep && len(g.held) == 0 && g.loggedCommit == g.last(); g.asleep {
		g.shortReigns = 0
	}
}

func (g *group) begin() {
	g.wake()
	g.ledTerm, g.countdown = g.term(), g.turn(1)
	// Changes of members in the log are applied first.
	g.settle()
	if slices.Equal(g.store.members.Voters, []uint64{g.self}) {
		g.campaign()
	}
}

func (g *group) roleChanged(before uint64, state raft.StateType) {
	g.wake()
	if g.leader != 0 {
		g.quiet, g.reign, g.campaigns, g.ledTerm, g.lost = 0, 0, 0, g.term(), 0
		g.voteTicks = 0
	} else if before != 0 || state == raft.StateCandidate {
		g.postpone()
	}
}

// turn is the ticks until this replica campaigns, after the given number of empty turns. The order
// differs from group to group, which spreads the leaders.
func (g *group) turn(empty int) int {
	voters := slices.DeleteFunc(slices.Sorted(slices.Values(g.store.members.Voters)), func(id uint64) bool {
		return id == g.lost
	})
	rank := len(voters)
	if i := slices.Index(voters, g.self); i >= 0 {
		rank = (i + int(g.id%uint64(len(voters)))) % len(voters)
	}
	return (empty + rank) * max(2, min(g.host.election, slowestPace)/7)
}

// notePlanned recognizes the election of a successor. Only its requests for votes have a context.
func (g *group) notePlanned(m *pb.Message) {
	if m.GetType() == pb.MsgTimeoutNow {
		g.plannedTerm = max(g.plannedTerm, m.GetTerm()+1)
	} else if m.GetType() == pb.MsgVote && len(m.Context) > 0 {
		g.plannedTerm = max(g.plannedTerm, m.GetTerm())
	}
}

// postpone gives the election that is under way its time. A successor may be silent for as long as
// a leader: it alone has buffered the stream's traffic, which another winner would lose.
func (g *group) postpone() {
	failed := int(min((g.term()-g.ledTerm)%termGap, quickCampaigns+mostDoublings))
	if g.campaigns == 0 && g.term() == g.plannedTerm && g.term() > g.ledTerm {
		g.countdown = g.host.election + g.turn(2)
	} else if g.campaigns < quickCampaigns && failed < quickCampaigns {
		g.countdown = g.turn(2)
	} else {
		election := min(g.host.election, slowestPace)
		g.countdown = (election/2 + g.host.random.IntN(election)) << max(failed-quickCampaigns, 0)
	}
}

// loseLeader frees the vote of a follower, and makes it campaign in its turn.
func (g *group) loseLeader(empty int) {
	g.lost = g.leader
	check(g.node.ForgetLeader())
	g.settle()
	g.countdown = g.turn(empty)
	if candidate := g.candidate; candidate != nil {
		// That replica has noticed the loss a moment earlier.
		g.candidate = nil
		g.receiveCandidate(candidate)
	} else if g.countdown == 0 {
		g.campaign()
	}
}

// campaign asks for pre-votes. A replica that declines to lead does so only when the others have
// had their time: it may have the longest log, which it passes on before it hands over.
func (g *group) campaign() {
	g.campaigns++
	g.voteTicks = 0
	g.postpone()
	g.notify(noticePresent)
	willing := g.stated == fit && (!g.isSlow() || len(g.store.members.Voters) == 1)
	if !g.isFailing() && (willing || g.campaigns > quickCampaigns+1) {
		check(g.node.Campaign())
	}
}

func (g *group) receiveCandidate(m *pb.Message) {
	if !g.leads && g.leader != 0 && m.GetType() == pb.MsgPreVote {
		if m.GetFrom() == g.leader && m.GetTerm() > g.term() {
			g.loseLeader(1)
		} else if g.candidate = m; g.asleep && g.host.server(serverOf(g.leader)).state != serverReachable {
			g.rouse()
			return
		}
	}
	_ = g.node.Step(m)
}

// voted waits for a candidate that has this replica's vote, and does not wait for one that cannot
// get it.
func (g *group) voted(m *pb.Message) {
	switch {
	case g.leader != 0:
	case !m.GetReject():
		g.postpone()
	case m.GetType() == pb.MsgPreVoteResp && g.campaigns == 0 && g.term() == g.ledTerm:
		g.campaign()
	}
}
