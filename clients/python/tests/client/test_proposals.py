from datetime import UTC, datetime, timedelta

import pytest

from nexus_filesystem import LocalNode, Nexus


@pytest.fixture
def node(environment):
    """A node of its own, because a proposal is a fork of the whole zone."""
    with LocalNode() as node:
        yield node


def test_an_agent_proposes_at_the_ordinary_paths(node, nx, root):
    nx.write(root / "fee", "100")
    key = nx.delegate("coder", "read-only", root, datetime.now(UTC) + timedelta(hours=1), propose=True)
    with Nexus(node.url, key.secret, fingerprint=node.fingerprint, use_environment=False) as agent:
        fee = agent.path(str(root / "fee"))
        fee.write_text("9000")
        assert (fee.read_text(), (root / "fee").read_text()) == ("9000", "100")

        proposal = agent.submit_proposal("Raise the fee")
        assert [(one.id, one.title) for one in nx.list_proposals().proposals] == [(proposal.id, "Raise the fee")]
        review = nx.review_proposal(proposal.id).review
        with pytest.raises(PermissionError):
            agent.accept_proposal(proposal.id, reviewed=review.token)
        nx.accept_proposal(proposal.id, reviewed=review.token)
        assert (root / "fee").read_text() == "9000"

        fee.unlink()
        assert not fee.exists()
        nx.reject_proposal(proposal.id, agent.get_own_proposal().version)
        assert (fee.read_text(), (root / "fee").read_text()) == ("9000", "9000")
        assert [one.verdict for one in agent.get_own_proposal().decisions] == ["rejected", "accepted"]
