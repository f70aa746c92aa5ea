/** Signs the user in, reads the server's description, and shows the page that the URL names. */
import { Component, type ReactNode, useEffect, useMemo, useState } from "react";
import { Actions } from "./actions/dialog.tsx";
import { Client, news, setToken } from "./client.ts";
import { useLive } from "./live.ts";
import { aboutOf, type Description } from "./messages.ts";
import { DocumentPage } from "./pages/document.tsx";
import { GroupPage } from "./pages/group.tsx";
import { JobPage } from "./pages/job.tsx";
import { LimitPage } from "./pages/limit.tsx";
import { KindPage } from "./pages/lists.tsx";
import { MeshesPage } from "./pages/meshes.tsx";
import { ObjectPage } from "./pages/object.tsx";
import { OverviewPage } from "./pages/overview.tsx";
import { QueuePage } from "./pages/queue.tsx";
import { RunPage } from "./pages/run.tsx";
import { SagaPage } from "./pages/saga.tsx";
import { SchedulePage } from "./pages/schedule.tsx";
import { SearchPage } from "./pages/search.tsx";
import { ShardsPage } from "./pages/shards.tsx";
import { SignInPage } from "./pages/sign-in.tsx";
import { StorePage } from "./pages/store.tsx";
import { TopicPage } from "./pages/topic.tsx";
import { WaitsPage } from "./pages/waits.tsx";
import { type Route, useRoute } from "./route.ts";
import { SessionContext, useSession } from "./session.ts";
import { Shell } from "./shell.tsx";
import { Heading, Notice } from "./ui/layout.tsx";
import { Loaded } from "./ui/loaded.tsx";

/** The description changes only with a new release or new permissions. */
const DESCRIPTION_EVERY_MS = 300_000;

export function App() {
  const [isRefused, setRefused] = useState(false);
  useEffect(() => {
    const refused = (): void => setRefused(true);
    news.addEventListener("refused", refused);
    return () => news.removeEventListener("refused", refused);
  }, []);
  const onToken = (token: string): void => (setToken(token), setRefused(false));
  return (
    <Actions scope={JSON.stringify([useRoute().namespace, isRefused])}>
      {isRefused ? <SignInPage onToken={onToken} /> : <Console />}
    </Actions>
  );
}

function Console() {
  const route = useRoute();
  const namespace = JSON.stringify(route.namespace);
  const client = useMemo(() => new Client(route.namespace), [namespace]);
  const live = useLive(
    [],
    async (signal) => aboutOf(await new Client([]).get<Description>("", {}, signal)),
    { everyMs: DESCRIPTION_EVERY_MS },
  );
  if (live.data === undefined)
    return (
      <main className="alone">
        <Loaded live={live}>{() => null}</Loaded>
      </main>
    );
  return (
    <SessionContext value={{ client, about: live.data }}>
      <Shell key={namespace}>
        <Contained key={JSON.stringify([route.page, route.name, route.id])}>
          <CurrentPage {...route} />
        </Contained>
      </Shell>
    </SessionContext>
  );
}

function CurrentPage({ page, name, id }: Route) {
  const primitive = useSession().about.primitives.find(({ kind }) => kind === page);
  if (page === "") return <OverviewPage />;
  if (page === "search") return <SearchPage />;
  if (page === "waits") return <WaitsPage />;
  if (page === "store") return <StorePage />;
  if (page === "meshes") return <MeshesPage />;
  if (primitive === undefined) return <Heading title="There is no such page" />;
  if (name === undefined) return <KindPage primitive={primitive} />;
  const subject = { primitive, name };
  if (page === "queue" || page === "outbox")
    return id === undefined ? (
      <QueuePage subject={subject} />
    ) : (
      <JobPage subject={subject} id={id} />
    );
  if (page === "limit") return <LimitPage subject={subject} />;
  if (page === "group") return <GroupPage subject={subject} />;
  if (page === "topic") return <TopicPage subject={subject} />;
  if (page === "document") return <DocumentPage subject={subject} />;
  if (page === "shards") return <ShardsPage subject={subject} />;
  if (page === "saga")
    return id === undefined ? (
      <SagaPage subject={subject} />
    ) : (
      <RunPage subject={subject} id={id} />
    );
  return page === "schedule" ? (
    <SchedulePage subject={subject} />
  ) : (
    <ObjectPage subject={subject} />
  );
}

/** Keeps the navigation usable if a page fails on data that it did not expect. */
class Contained extends Component<{ readonly children: ReactNode }, { readonly error?: string }> {
  override state: { readonly error?: string } = {};

  static getDerivedStateFromError(error: unknown) {
    return { error: String(error) };
  }

  override render() {
    if (this.state.error === undefined) return this.props.children;
    return <Notice tone="bad">This page has a bug: {this.state.error}</Notice>;
  }
}
