//! Generates stories, in which an agent and a person edit, rename and delete files.

use std::collections::BTreeSet;

use nexus_tests::Random;

use super::model::{File, Model, Place, Tree};

pub(super) const WAYS: &str = include_str!("ways.sh");

const FOLDERS: [&str; 4] = ["", "src/", "src/deep/", "docs/"];
/// The folders from this one on have no subfolders, and may be renamed or removed.
const FIRST_LEAF: usize = 2;
const FILES: usize = 6;
const LINES: usize = 33;
/// Only every fourth line is edited, so that git merges edits of different lines.
const SPACING: usize = 4;

/// Returns the shell functions in [`WAYS`] whose names start with `prefix`.
pub(super) fn ways(prefix: &str) -> Vec<&'static str> {
    let names = WAYS
        .lines()
        .filter_map(|line| Some(line.split_once("() {")?.0));
    names.filter(|name| name.starts_with(prefix)).collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Author {
    Agent,
    Person,
}

impl Author {
    /// Returns the word that every line by this author contains.
    pub(super) fn mark(self) -> &'static str {
        match self {
            Self::Agent => "AGENT",
            Self::Person => "PERSON",
        }
    }
}

pub(super) struct Step {
    pub(super) author: Author,
    pub(super) command: String,
    /// The text that the command writes.
    pub(super) text: String,
    pub(super) after: Tree,
}

pub(super) struct Story {
    pub(super) base: Tree,
    pub(super) steps: Vec<Step>,
    /// The folder as it would be if only the person had worked.
    pub(super) without_agent: Model,
    /// Whether it is open which file is which, so that git is no oracle and a conflict is allowed.
    pub(super) is_ambiguous: bool,
    present: Model,
    /// The files and lines that the agent has edited.
    agent_lines: BTreeSet<(usize, usize)>,
    /// The folders that still have their first name.
    unmoved_folders: Vec<usize>,
    random: Random,
}

impl Story {
    /// Generates the story of a seed. In one of five, names are swapped or reused, or the authors clash.
    pub(super) fn of_seed(seed: usize) -> Self {
        let mut story = Self::with_files(seed, FILES);
        let length = 5 + story.random.below(5);
        let (agents_turn, twist) = (story.random.below(2), 2 + story.random.below(length - 2));
        let mut file = story.random.below(FILES);
        for turn in 0..length {
            let files = story.shared_files();
            // Most steps follow another on the same file.
            if !files.contains(&file) || story.random.below(3) == 0 {
                file = story.pick(&files);
            }
            let author = story.pick_author();
            if turn == agents_turn {
                story.edit(Author::Agent, file);
            } else if turn == twist && seed % 5 == 4 {
                story.twist(author, file);
            } else {
                story.ordinary_step(author, file);
            }
        }
        story
    }

    /// The agent and then the person change different lines of one file.
    pub(super) fn of_two_saves(agents_way: &str, persons_way: &str) -> Self {
        let mut story = Self::with_files(0, 1);
        story.save(Author::Agent, 0, 2 * SPACING, agents_way);
        story.save(Author::Person, 0, 6 * SPACING, persons_way);
        story
    }

    fn with_files(seed: usize, files: usize) -> Self {
        let mut story = Self {
            base: Tree::new(),
            steps: Vec::new(),
            without_agent: Model::default(),
            is_ambiguous: false,
            present: Model::default(),
            agent_lines: BTreeSet::new(),
            unmoved_folders: (0..FOLDERS.len()).collect(),
            random: Random::new(seed as u64),
        };
        story.present.folders = FOLDERS.map(str::to_owned).to_vec();
        for id in 0..files {
            let file = story.new_file("BASE", (id % FOLDERS.len(), format!("f{id}.rs")));
            story.present.files.insert(id, file);
        }
        story.base = story.tree();
        story.without_agent = story.present.clone();
        story
    }

    /// Returns the files after the last step.
    pub(super) fn tree(&self) -> Tree {
        self.present.tree().expect("a step uses only free names")
    }

    fn ordinary_step(&mut self, author: Author, file: usize) {
        let is_agent = author == Author::Agent;
        let may_move = is_agent || self.is_in_place(file);
        let is_edited = self.agent_lines.iter().any(|(id, _)| *id == file);
        let may_remove = may_move && (is_agent || !is_edited) && self.shared_files().len() > 3;
        let folder = self.place(file).0;
        match self.random.below(16) {
            0..=2 if may_move => self.rename(author, file, "rename_"),
            3 | 4 if may_remove => self.remove(author, file),
            5 => {
                let place = self.new_place();
                self.create(author, place);
            }
            6 if folder >= FIRST_LEAF && self.unmoved_folders.contains(&folder) => {
                self.rename_or_remove_folder(author, folder);
            }
            _ => self.edit(author, file),
        }
    }

    fn twist(&mut self, author: Author, file: usize) {
        let mut others = self.shared_files();
        others.retain(|other| *other != file && self.is_in_place(*other));
        let place = self.place(file);
        match self.random.below(6) {
            0 => {
                let way = self.pick(&ways("save_"));
                self.save(Author::Agent, file, 0, way);
                return self.save(Author::Person, file, 0, way);
            }
            1 => return self.remove(Author::Person, file),
            2 => return self.rename(author, file, "transfer_"),
            3 if self.is_in_place(file) && !others.is_empty() => {
                let other = self.pick(&others);
                self.exchange(author, file, other);
            }
            kind => {
                match kind {
                    4 => self.remove(author, file),
                    _ => self.rename(author, file, "rename_"),
                }
                let successor = self.pick_author();
                self.create(successor, place);
            }
        }
        self.is_ambiguous = true;
    }

    /// Edits a line. The person leaves the agent's lines alone, as long as there are others.
    fn edit(&mut self, author: Author, file: usize) {
        let mut lines = Vec::from_iter((0..LINES).step_by(SPACING));
        lines.retain(|line| author == Author::Agent || !self.agent_lines.contains(&(file, *line)));
        let line = if lines.is_empty() {
            0
        } else {
            self.pick(&lines)
        };
        let way = self.pick(&ways("save_"));
        self.save(author, file, line, way);
    }

    fn save(&mut self, author: Author, file: usize, line: usize, way: &str) {
        let (place, old) = (self.place(file), self.present.files[&file].lines.clone());
        let number = 1 + old[..line].iter().filter(|it| !it.is_empty()).count();
        let (verb, new) = match (is_optional(line), old[line].is_empty()) {
            (true, false) => ('d', String::new()),
            (true, true) => ('i', self.new_line(author.mark())),
            (false, _) => ('c', self.new_line(author.mark())),
        };
        if author == Author::Agent {
            self.agent_lines.insert((file, line));
        }
        self.change(author, |model| {
            let file = model.files.get_mut(&file).expect("the file is shared");
            file.lines[line].clone_from(&new);
            if way.ends_with("_backup") {
                model.backups.insert(place.clone(), old.concat());
            }
        });
        let path = self.present.path(&place);
        let command = format!("{way} {path} '{number}{verb} {}'", new.trim_end());
        let text = self.present.files[&file].lines.concat();
        self.record(author, command, text);
    }

    fn create(&mut self, author: Author, place: Place) {
        let command = format!("create {}", self.present.path(&place));
        let (id, file) = (
            self.present.files.len(),
            self.new_file(author.mark(), place),
        );
        self.change(author, |model| {
            model.files.insert(id, file.clone());
        });
        self.record(author, command, file.lines.concat());
    }

    fn rename(&mut self, author: Author, file: usize, prefix: &str) {
        let (way, from, place) = (self.pick(&ways(prefix)), self.path(file), self.new_place());
        self.put(author, file, Some(&place));
        let command = format!("{way} {from} {}", self.path(file));
        self.record(author, command, String::new());
    }

    fn remove(&mut self, author: Author, file: usize) {
        let (way, path) = (self.pick(&ways("remove_")), self.path(file));
        self.put(author, file, None);
        self.record(author, format!("{way} {path}"), String::new());
    }

    fn exchange(&mut self, author: Author, one: usize, other: usize) {
        let command = format!("exchange {} {}", self.path(one), self.path(other));
        let (here, there) = (self.place(one), self.place(other));
        self.put(author, one, Some(&there));
        self.put(author, other, Some(&here));
        self.record(author, command, String::new());
    }

    fn rename_or_remove_folder(&mut self, author: Author, folder: usize) {
        self.unmoved_folders.retain(|it| *it != folder);
        let path = FOLDERS[folder].trim_end_matches('/');
        let mut outside = self.shared_files();
        outside.retain(|file| self.place(*file).0 != folder);
        if outside.len() < 3 || self.random.below(2) == 0 {
            // Git cannot always tell in which folder a file belongs that the agent took from this one.
            let is_taken =
                |(id, file): (&usize, &File)| file.is_in(folder) && !self.is_in_place(*id);
            let has_gap = self.without_agent.files.iter().any(is_taken);
            self.is_ambiguous |= author == Author::Person && has_gap;
            self.change(author, |model| model.folders[folder] = format!("{path}2/"));
            return self.record(author, format!("mv {path} {path}2"), String::new());
        }
        let before = self.present.clone();
        for (id, file) in &before.files {
            if file.is_in(folder) {
                self.put(author, *id, None);
            }
        }
        self.change(author, |model| {
            model.backups.retain(|place, _| place.0 != folder);
        });
        self.record(author, format!("rm -r {path}"), String::new());
    }

    fn put(&mut self, author: Author, file: usize, place: Option<&Place>) {
        self.change(author, |model| {
            if let Some(file) = model.files.get_mut(&file) {
                file.place = place.cloned();
            }
        });
    }

    fn change(&mut self, author: Author, apply: impl Fn(&mut Model)) {
        apply(&mut self.present);
        if author == Author::Person {
            apply(&mut self.without_agent);
        }
    }

    fn record(&mut self, author: Author, command: String, text: String) {
        let after = self.tree();
        self.steps.push(Step {
            author,
            command,
            text,
            after,
        });
    }

    /// Returns the existing files, except those that the agent created.
    fn shared_files(&self) -> Vec<usize> {
        let ids = self.without_agent.files.keys().copied();
        ids.filter(|id| self.present.files[id].place.is_some())
            .collect()
    }

    /// Returns whether the file is where it would be without the agent.
    fn is_in_place(&self, file: usize) -> bool {
        self.present.files[&file].place == self.without_agent.files[&file].place
    }

    fn place(&self, file: usize) -> Place {
        self.present.files[&file]
            .place
            .clone()
            .expect("the file exists")
    }

    fn path(&self, file: usize) -> String {
        self.present.path(&self.place(file))
    }

    fn new_place(&mut self) -> Place {
        let index = self.random.below(self.unmoved_folders.len());
        (
            self.unmoved_folders[index],
            format!("n{}.rs", self.steps.len()),
        )
    }

    fn new_file(&mut self, mark: &str, place: Place) -> File {
        let line = |line| match is_optional(line) && self.random.below(2) == 0 {
            true => String::new(),
            false => self.new_line(mark),
        };
        File {
            place: Some(place),
            lines: (0..LINES).map(line).collect(),
        }
    }

    /// Returns a unique line of formatted Rust.
    fn new_line(&mut self, mark: &str) -> String {
        let id = self.random.number() >> 24;
        format!("const {mark}_{id:X}: T{id:x} = {id};\n")
    }

    fn pick_author(&mut self) -> Author {
        self.pick(&[Author::Agent, Author::Person])
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }
}

/// Returns whether an edit inserts or deletes this line, instead of replacing it.
fn is_optional(line: usize) -> bool {
    line % (2 * SPACING) == SPACING
}
